// Gives the nodes of `schedule` devices, and each of its pods a ResourceClaim for one.

package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"strings"
)

var fDevices = flag.Int("devices", 0, "schedule: devices of each node; each pod claims one through a template")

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
	create("namespaces/"+*fNS+"/resourceclaimtemplates", "ResourceClaimTemplate", "gpu", `{"spec":{"devices":{"requests":[{"name":"gpu","exactly":{"deviceClassName":"gpu"}}]}}}`)
	devices := make([]string, *fDevices)
	for i := range devices {
		devices[i] = fmt.Sprintf(`{"name":"gpu-%d","attributes":{"model":{"string":"large"}},"capacity":{"memory":{"value":"80Gi"}}}`, i)
	}
	workers(*fNodes, *fC, func(_, i int) {
		node := fmt.Sprintf("kb-node-%d", i)
		create("resourceslices", "ResourceSlice", node, fmt.Sprintf(`{"driver":"gpu.test","nodeName":%q,"pool":{"name":%[1]q,"resourceSliceCount":1},"devices":[%s]}`, node, strings.Join(devices, ",")))
	})
}

func withClaim(pod []byte) []byte {
	if *fDevices == 0 {
		return pod
	}
	return bytes.Replace(pod, []byte(`"spec":{`), []byte(`"spec":{"resourceClaims":[{"name":"gpu","resourceClaimTemplateName":"gpu"}],`), 1)
}
