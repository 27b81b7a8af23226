// Gives the nodes of `schedule` devices, and each of its pods a ResourceClaim for one.

package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"time"
)

var fDevices = flag.Int("devices", 0, "schedule: devices of each node; each pod claims one through a template")
var fPartitions = flag.Bool("partitions", false, "schedule: each device is a GPU with seven partitions; each pod claims a half")

// Each is its first quarter and its number of quarters.
var partitions = [][2]int{{0, 4}, {0, 2}, {2, 2}, {0, 1}, {1, 1}, {2, 1}, {3, 1}}

func counters(first, quarters int) string {
	all := []string{fmt.Sprintf(`"memory":{"value":"%dGi"}`, 20*quarters)}
	for i := first; i < first+quarters; i++ {
		all = append(all, fmt.Sprintf(`"quarter-%d":{"value":"1"}`, i))
	}
	return "{" + strings.Join(all, ",") + "}"
}

// The last field of each ResourceSlice of a node.
func sliceContents() []string {
	var sets, devices []string
	for i := 0; i < *fDevices; i++ {
		if !*fPartitions {
			devices = append(devices, fmt.Sprintf(`{"name":"gpu-%d","attributes":{"model":{"string":"large"}},"capacity":{"memory":{"value":"80Gi"}}}`, i))
			continue
		}
		sets = append(sets, fmt.Sprintf(`{"name":"gpu-%d","counters":%s}`, i, counters(0, 4)))
		for number, part := range partitions {
			devices = append(devices, fmt.Sprintf(`{"name":"gpu-%d-%d","attributes":{"quarters":{"int":%d}},"consumesCounters":[{"counterSet":"gpu-%[1]d","counters":%[4]s}]}`, i, number, part[1], counters(part[0], part[1])))
		}
	}
	contents := []string{`"devices":[` + strings.Join(devices, ",") + "]"}
	if *fPartitions {
		contents = append(contents, `"sharedCounters":[`+strings.Join(sets, ",")+"]")
	}
	return contents
}

func claimTemplate(quarters int) string {
	selectors := ""
	if *fPartitions {
		selectors = fmt.Sprintf(`,"selectors":[{"cel":{"expression":"device.attributes['gpu.test'].quarters == %d"}}]`, quarters)
	}
	return `{"spec":{"devices":{"requests":[{"name":"gpu","exactly":{"deviceClassName":"gpu"` + selectors + `}}]}}}`
}

func (a *api) makeDevices() {
	if *fDevices == 0 {
		return
	}
	create := func(path, kind, name, spec string) {
		body := fmt.Appendf(nil, `{"apiVersion":"resource.k8s.io/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, name, spec)
		if status, answer, err := a.do(context.Background(), 0, "POST", "/apis/resource.k8s.io/v1/"+path, "application/json", body); status != 201 {
			die("%s: %d %v %s", kind, status, err, answer)
		}
	}
	create("deviceclasses", "DeviceClass", "gpu", `{"selectors":[{"cel":{"expression":"device.driver == 'gpu.test'"}}]}`)
	templates := "namespaces/" + *fNS + "/resourceclaimtemplates"
	create(templates, "ResourceClaimTemplate", "gpu", claimTemplate(2))
	if *fPartitions {
		create(templates, "ResourceClaimTemplate", "whole", claimTemplate(4))
	}
	contents := sliceContents()
	workers(*fNodes, *fC, func(_, i int) {
		node := fmt.Sprintf("kb-node-%d", i)
		for number, content := range contents {
			spec := fmt.Sprintf(`{"driver":"gpu.test","nodeName":%q,"pool":{"name":%[1]q,"resourceSliceCount":%d},%s}`, node, len(contents), content)
			create("resourceslices", "ResourceSlice", fmt.Sprintf("%s-%d", node, number), spec)
		}
	})
}

func withClaim(pod []byte) []byte {
	if *fDevices == 0 {
		return pod
	}
	return withTemplate(pod, "gpu")
}

func withTemplate(pod []byte, name string) []byte {
	return bytes.Replace(pod, []byte(`"spec":{`), fmt.Appendf(nil, `"spec":{"resourceClaims":[{"name":"gpu","resourceClaimTemplateName":%q}],`, name), 1)
}

// After a load that has taken every half, a pod asks for a whole GPU. Gives what the scheduler says about it.
func (a *api) unfitMessage() string {
	ctx, pods := context.Background(), coll("pod", *fNS)
	if status, answer, err := a.do(ctx, 0, "POST", pods, "application/json", withTemplate(object("pod", "unfit"), "whole")); status != 201 {
		die("the unfit pod: %d %v %s", status, err, answer)
	}
	message := regexp.MustCompile(`[^"]*cannot allocate all claims[^"]*`)
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if _, pod, _ := a.do(ctx, 0, "GET", pods+"/unfit", "", nil); message.Match(pod) {
			return string(message.Find(pod))
		}
	}
	return "no refusal of its claim within 30 s"
}
