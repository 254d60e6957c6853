package coretest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BenchmarkSize returns the number of instances for benchmarks: KILONOVA_BENCH_INSTANCES, or 10,000.
func BenchmarkSize() int {
	if n, err := strconv.Atoi(os.Getenv("KILONOVA_BENCH_INSTANCES")); err == nil {
		return n
	}
	return 10000
}

// Filled has the records that Fill has written, oldest first.
type Filled struct {
	Instances   []*instances.Instance
	Operations  []*instances.Operation
	Ports       []*networks.Port
	Volumes     []*volumes.Volume
	Attachments []*volumes.Attachment
}

// Fill writes n instances for tests of lists, each with a finished build, a port, a volume and its
// attachment, and a host for every 100. Quotas and claims are left alone. The project "big" has every
// second instance. The others belong to the projects p0, p1 and so on, 50 to each. Three consecutive
// instances have the same time of creation. A few are in error, building, rebooting or deleted.
func (c *Core) Fill(n int) *Filled {
	f := &Filled{}
	c.Write(func(tx *state.Txn) {
		// Undo writes rows of any table, without the checks and side effects of commands.
		insert := func(table string, v any) { tx.Undo([]state.Change{{Table: table, Before: v}}) }
		hosts := n/100 + 1
		for h := range hosts {
			insert("hosts", &instances.Host{ID: structs.HostID(fillID("host", h)), Name: fmt.Sprint("host", h),
				Num: int64(h + 100), Status: instances.HostUp})
		}
		for i := range n {
			f.add(filledInstance(i, hosts), i)
			insert("instances", f.Instances[i])
			insert("operations", f.Operations[i])
			insert("ports", f.Ports[i])
			insert("volumes", f.Volumes[i])
			insert("volume_attachments", f.Attachments[i])
		}
	})
	return f
}

// fillID returns a UUID that does not sort like i.
func fillID(kind string, i int) string {
	h := sha256.Sum256(fmt.Append(nil, kind, i))
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
}

func filledInstance(i, hosts int) *instances.Instance {
	at := structs.TimeOf(time.Date(2020, 1, 1, 0, 0, i/3, 0, time.UTC))
	ins := &instances.Instance{ID: structs.InstanceID(fillID("instance", i)), Num: int64(i + 1000), ProjectID: "big",
		Name: fmt.Sprint("vm-", i), VM: instances.VMActive, CreatedAt: at, UpdatedAt: at, LaunchedAt: at,
		HostID: structs.HostID(fillID("host", i%hosts)), Host: fmt.Sprint("host", i%hosts)}
	if i%2 == 1 {
		ins.ProjectID = structs.ProjectID(fmt.Sprint("p", i/100))
	}
	switch i % 199 {
	case 1:
		ins.VM = instances.VMError
	case 2:
		ins.VM, ins.Task = instances.VMBuilding, instances.TaskSpawning
	case 3:
		ins.Task = instances.TaskRebooting
	case 4:
		ins.VM, ins.DeletedAt, ins.TerminatedAt = instances.VMDeleted, at, at.Add(time.Hour)
	}
	return ins
}

func (f *Filled) add(ins *instances.Instance, i int) {
	op := &instances.Operation{ID: structs.OperationID(fillID("operation", i)), InstanceID: ins.ID,
		ProjectID: ins.ProjectID, Kind: instances.OpBuild}
	op.Status, op.CreatedAt = instances.OpSucceeded, ins.CreatedAt
	if ins.VM == instances.VMError {
		op.Status = instances.OpFailed
	}
	port := &networks.Port{ID: structs.PortID(fillID("port", i)), DeviceID: string(ins.ID)}
	port.ProjectID = ins.ProjectID
	v := &volumes.Volume{}
	v.TypeID = volumes.DefaultTypeID
	v.ID, v.ProjectID, v.CreatedAt = structs.VolumeID(fillID("volume", i)), ins.ProjectID, ins.CreatedAt
	f.Instances, f.Operations = append(f.Instances, ins), append(f.Operations, op)
	f.Ports, f.Volumes = append(f.Ports, port), append(f.Volumes, v)
	f.Attachments = append(f.Attachments, &volumes.Attachment{ID: structs.AttachmentID(fillID("attachment", i)),
		VolumeID: v.ID, InstanceID: ins.ID, CreatedAt: ins.CreatedAt})
}

// RowCounter is a context that counts the calls of Err. state.Until makes one for each record.
type RowCounter struct {
	context.Context
	Rows atomic.Int64
}

// Err implements context.Context.
func (c *RowCounter) Err() error {
	c.Rows.Add(1)
	return c.Context.Err()
}
