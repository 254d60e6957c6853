package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOperationStatusShowsVIFEvents(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "instance run -flavor 1 -image disk one")
	var op *instances.Operation
	for build := range instances.Operations(c.core.Stale()) {
		op = build.Copy()
	}
	op.VIFEvents = []instances.VIFEvent{
		{PortID: "port-1", Change: instances.VIFFailed, Error: "no bridge", ErrorKind: structs.KindUnavailable},
		{PortID: "port-1", Change: instances.VIFPlugged}}
	c.core.Write(func(tx *state.Txn) { instances.PutOperation(tx, op) })
	require.Regexp(t, `port-1 .* failed: no bridge\nport-1 .* plugged`, do(t, "operation status "+string(op.ID)))
}
