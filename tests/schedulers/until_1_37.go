// The allocator's inputs until Kubernetes 1.37. build.sh compiles either this file or since_1_38.go.
package main

import (
	resource "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/dynamic-resource-allocation/structured"
)

func convert(slices []*resource.ResourceSlice) ([]*resource.ResourceSlice, error) {
	return slices, nil
}

func record(state *structured.AllocatedState, result *resource.AllocationResult) {
	for _, device := range result.Devices.Results {
		id := structured.MakeDeviceID(device.Driver, device.Pool, device.Device)
		if device.ShareID == nil {
			state.AllocatedDevices.Insert(id)
			continue
		}
		state.AllocatedSharedDeviceIDs = sets.New(structured.MakeSharedDeviceID(id, device.ShareID)).Union(state.AllocatedSharedDeviceIDs)
		state.AggregatedCapacity.Insert(structured.NewDeviceConsumedCapacity(id, device.ConsumedCapacity))
	}
}
