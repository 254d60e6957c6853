package broker

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Lease is an evaluation that was delivered to a worker. It is sent over RPC.
type Lease struct {
	EvaluationID structs.EvaluationID `codec:"e"`
	InstanceID   structs.InstanceID   `codec:"i"`
	OperationID  structs.OperationID  `codec:"o"`
	Index        uint64               `codec:"x"` // the worker needs a state of at least this index
	Delivery     int                  `codec:"d"` // number of this delivery, from 1
	Token        string               `codec:"t"` // identifies this delivery in Ack and Nack
}

// Failure is an evaluation that reached the maximum number of deliveries.
type Failure struct {
	EvaluationID structs.EvaluationID
	InstanceID   structs.InstanceID
	OperationID  structs.OperationID
	Deliveries   int
	Reason       string // of the last nack
}

// Placement returns a placement without a host that ends the evaluation and fails its operation,
// with the reason as the explanation. hosts is the number of hosts in the cluster.
func (f Failure) Placement(hosts int) instances.Placement {
	hosts = max(hosts, 1)
	why := fmt.Sprintf("gave up after %d attempts: %s", f.Deliveries, f.Reason)
	return instances.Placement{EvaluationID: f.EvaluationID, InstanceID: f.InstanceID, OperationID: f.OperationID,
		Explanation: &instances.Explanation{
			Hosts: hosts, Refused: []instances.FilterCount{{Filter: "the scheduler", Count: hosts, Example: why}}}}
}

// Stats has the numbers of evaluations in a Broker.
type Stats struct {
	Ready   int // available to workers
	Unacked int // delivered and not acknowledged
	Delayed int // waiting for the end of their delay after a nack
	Waiting int // waiting for another evaluation of the same instance
	// OldestMS is the age of the oldest evaluation in milliseconds.
	OldestMS int64
}
