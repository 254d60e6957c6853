package cloud_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// Log in with $OS_CLOUD or the other OS_ variables, and boot an instance.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	c, err := cloud.Connect(ctx, cloud.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	instance, err := c.RunInstance(ctx, cloud.InstanceSpec{Name: "hello", Flavor: "m1.tiny", Image: "kilonova-guest"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(instance.Name, "is", instance.VMState, "at", instance.Addresses[0])
	// Output: hello is active at 10.0.0.3
}

// Run a job, and wait until its instances are available.
func Example_job() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	c, err := cloud.Connect(ctx, cloud.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	job, err := c.API.RunJob(ctx, &api.JobSpec{Name: "shop", Groups: []api.GroupSpec{{
		Name: "web", Count: new(2), Flavor: "m1.tiny", Image: "kilonova-guest",
		Update: &api.UpdateSpec{MinHealthyTime: "1s"},
	}}})
	if err != nil {
		log.Fatal(err)
	}
	job, err = c.API.WaitJob(ctx, job)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(job.Name, "is", job.Status, "with", job.Groups[0].Available, "instances")
	// Output: shop is available with 2 instances
}

// Follow the events of an instance while gophercloud stops it.
func Example_events() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	c, err := cloud.Connect(ctx, cloud.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	worker, err := c.RunInstance(ctx, cloud.InstanceSpec{Name: "worker", Flavor: "m1.tiny", Image: "kilonova-guest"})
	if err != nil {
		log.Fatal(err)
	}

	// The stream has every change after it is open.
	events, err := c.API.Events(ctx, api.EventFilter{Tables: []string{"instances"}})
	if err != nil {
		log.Fatal(err)
	}
	defer events.Close()
	compute, err := c.Compute(ctx)
	if err != nil {
		log.Fatal(err)
	}
	if err := servers.Stop(ctx, compute, worker.ID).ExtractErr(); err != nil {
		log.Fatal(cloud.Explain(err))
	}
	for worker.VMState != "stopped" {
		commit, err := events.Next()
		if err != nil {
			log.Fatal(err) // or open a new stream at events.Bookmark()
		}
		for _, event := range commit.Events {
			var changed api.Instance
			if err := json.Unmarshal(event.Entity, &changed); err != nil {
				log.Fatal(err)
			}
			if changed.ID == worker.ID && changed.TaskState != worker.TaskState {
				fmt.Println(changed.Name, "is", cmp.Or(changed.TaskState, changed.VMState))
				worker = changed
			}
		}
	}
	// Output:
	// worker is powering-off
	// worker is stopped
}
