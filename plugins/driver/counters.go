package driver

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// CounterReader is a Driver that measures all its guests in one call. It names ReadCounters in
// Capabilities.Methods. The agent calls it every 15 seconds.
type CounterReader interface {
	// ReadCounters returns an element for each guest that runs or is paused. A guest that is busy or does not
	// answer must not keep the others from being measured: the driver leaves out the values that it cannot get.
	ReadCounters(ctx context.Context) ([]GuestCounters, error)
}

// GuestCounters is the use of resources by one guest. A counter may begin at 0 again at any time.
type GuestCounters struct {
	InstanceID string
	StartedAt  time.Time // zero if unknown
	// CPUTime is the time of all processors, with the hypervisor's work for the guest; 0 if unknown.
	CPUTime time.Duration
	// MemoryBytes is the memory in use, as the guest reports it or else as the host does; 0 if unknown.
	MemoryBytes int64
	Disks, NICs []DeviceCounters
	// Deferred says that the driver has left memory, disks and interfaces to a later call, to save time. The agent
	// keeps showing their last values, and spreads the next ones over the time between.
	Deferred bool
}

// DeviceCounters counts the traffic of a disk or an interface. For an interface, reads are the packets that
// the guest received, and writes those that it sent.
type DeviceCounters struct {
	Device                               string // unique among the guest's disks or interfaces
	ReadBytes, Reads, WriteBytes, Writes int64
}

// ReadCounters implements CounterReader. It is ErrNotSupported for a driver without that interface.
func (c *Client) ReadCounters(ctx context.Context) ([]GuestCounters, error) {
	out, err := c.pb.ReadCounters(c.outgoing(ctx), empty)
	if err != nil {
		return nil, fromWire(ctx, err)
	}
	return valuesFromProto(out.Guests, guestCountersFromProto), nil
}

func (s *hosts) ReadCounters(ctx context.Context, _ *driverpb.Empty) (*driverpb.Counters, error) {
	return ask(ctx, s, noGuest, func(d Driver) (*driverpb.Counters, error) {
		reader, ok := d.(CounterReader)
		if !ok {
			return nil, Errorf(KindNotSupported, "this driver does not support %s", MethodReadCounters)
		}
		out, err := reader.ReadCounters(ctx)
		return &driverpb.Counters{Guests: valuesToProto(out, guestCountersToProto)}, err
	})
}

func guestCountersToProto(in *GuestCounters) *driverpb.GuestCounters {
	return &driverpb.GuestCounters{InstanceId: in.InstanceID, StartedAt: timeToProto(in.StartedAt),
		CpuTime: int64(in.CPUTime), Deferred: in.Deferred, MemoryBytes: in.MemoryBytes,
		Disks: valuesToProto(in.Disks, deviceCountersToProto), Nics: valuesToProto(in.NICs, deviceCountersToProto)}
}

func guestCountersFromProto(in *driverpb.GuestCounters) *GuestCounters {
	return &GuestCounters{InstanceID: in.InstanceId, StartedAt: timeFromProto(in.StartedAt),
		CPUTime: time.Duration(in.CpuTime), Deferred: in.Deferred, MemoryBytes: in.MemoryBytes,
		Disks: valuesFromProto(in.Disks, deviceCountersFromProto),
		NICs:  valuesFromProto(in.Nics, deviceCountersFromProto)}
}

func deviceCountersToProto(in *DeviceCounters) *driverpb.DeviceCounters {
	return &driverpb.DeviceCounters{Device: in.Device, ReadBytes: in.ReadBytes, Reads: in.Reads,
		WriteBytes: in.WriteBytes, Writes: in.Writes}
}

func deviceCountersFromProto(in *driverpb.DeviceCounters) *DeviceCounters {
	return &DeviceCounters{Device: in.Device, ReadBytes: in.ReadBytes, Reads: in.Reads,
		WriteBytes: in.WriteBytes, Writes: in.Writes}
}
