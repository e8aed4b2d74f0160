// The allocator's inputs since Kubernetes 1.38. build.sh compiles either this file or until_1_37.go.
package main

import (
	"slices"

	resource "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/api"
	"k8s.io/dynamic-resource-allocation/structured"
)

func convert(published []*resource.ResourceSlice) ([]*api.ResourceSlice, error) {
	converted := make([]*api.ResourceSlice, len(published))
	for i, slice := range published {
		converted[i] = &api.ResourceSlice{}
		if err := api.Convert_v1_ResourceSlice_To_api_ResourceSlice(slice, converted[i], nil); err != nil {
			return nil, err
		}
	}
	return converted, nil
}

func record(state *structured.AllocatedState, result *resource.AllocationResult) {
	results := slices.Values([]*resource.AllocationResult{result})
	structured.AddToAllocatedState(state, results, structured.Features{ConsumableCapacity: true})
}
