// Command allocate runs kube-scheduler's DRA allocator on one node.
//
// It reads JSON objects of the type question from standard input, and writes an answer for each.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	core "k8s.io/api/core/v1"
	resource "k8s.io/api/resource/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/dynamic-resource-allocation/structured"
)

// Pods has the claims of each pod. They are allocated in this order.
type question struct {
	Node    string
	Slices  []*resource.ResourceSlice
	Classes classes
	Pods    [][]*resource.ResourceClaim
}

type classes []*resource.DeviceClass

func (all classes) List() ([]*resource.DeviceClass, error) { return all, nil }

func (all classes) Get(name string) (*resource.DeviceClass, error) {
	for _, class := range all {
		if class.Name == name {
			return class, nil
		}
	}
	return nil, fmt.Errorf("no DeviceClass %s", name)
}

var selectors = cel.NewCache(100, cel.Features{EnableConsumableCapacity: true})

// answer returns the devices of each pod. A pod that does not fit has none.
func answer(asked question) ([][]resource.DeviceRequestAllocationResult, error) {
	features := structured.Features{
		AdminAccess: true, ConsumableCapacity: true, DeviceTaints: true, PartitionableDevices: true, PrioritizedList: true,
	}
	state := structured.AllocatedState{
		AllocatedDevices:   sets.New[structured.DeviceID](),
		AggregatedCapacity: structured.NewConsumedCapacityCollection(),
	}
	slices, err := convert(asked.Slices)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second) // as kube-scheduler does for each node
	defer cancel()
	pods := make([][]resource.DeviceRequestAllocationResult, len(asked.Pods))
	for i, claims := range asked.Pods {
		allocator, err := structured.NewAllocator(ctx, features, state, asked.Classes, slices, selectors)
		if err != nil {
			return nil, err
		}
		results, err := allocator.Allocate(ctx, &core.Node{ObjectMeta: meta.ObjectMeta{Name: asked.Node}}, claims)
		if err != nil {
			return nil, err
		}
		for _, result := range results {
			pods[i] = append(pods[i], result.Devices.Results...)
			record(&state, &result)
		}
	}
	return pods, nil
}

func main() {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var asked question
		if err := input.Decode(&asked); err != nil {
			log.Fatal(err)
		}
		pods, err := answer(asked)
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(pods)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
