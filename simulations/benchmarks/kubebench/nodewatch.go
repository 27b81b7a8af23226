// A rollout as kubelets see it: each node has one watch of its own pods.
package main

import (
	"bytes"
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const watchesPerConnection = 50

// opNodeWatch times a Deployment from its creation until each pod has reached its node's watch. The nodes must exist.
func opNodeWatch() {
	a := connect(*fNodes/watchesPerConnection + 1)
	a.ensureNS(*fNS)
	ctx, cancel := context.WithTimeout(context.Background(), *fTimeout)
	defer cancel()
	path := "/api/v1/pods?watch=1&resourceVersion=" + a.listRV("/api/v1/pods") + "&fieldSelector=spec.nodeName%3Dkb-node-"
	name := "watched" + strconv.FormatInt(time.Now().UnixMilli(), 36)
	added, label := []byte(`{"type":"ADDED"`), []byte(`"own":"`+name)

	var opened sync.WaitGroup
	var delivered atomic.Int64
	opened.Add(*fNodes)
	for node := range *fNodes {
		go func() {
			err := a.watchLines(ctx, node, path+strconv.Itoa(node), opened.Done, func(line []byte) {
				if bytes.HasPrefix(line, added) && bytes.Contains(line, label) && delivered.Add(1) == int64(*fReplicas) {
					cancel()
				}
			})
			if ctx.Err() == nil {
				die("the watch of node %d ended: %v", node, err)
			}
		}()
	}
	opened.Wait()

	start := time.Now()
	status, body, err := a.do(ctx, 0, "POST", coll("deployment", *fNS), "application/json", object("deployment", name))
	if err != nil || status != 201 {
		die("deployment: %d %v %s", status, err, body)
	}
	<-ctx.Done()
	emit(map[string]any{
		"op": "nodewatch", "nodes": *fNodes, "replicas": *fReplicas,
		"seconds": round(time.Since(start).Seconds(), 1000), "timeout": delivered.Load() < int64(*fReplicas),
	})
}
