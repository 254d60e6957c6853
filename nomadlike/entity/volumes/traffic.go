package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Counters count the requests of a guest to a volume.
type Counters struct {
	Reads      int64 `codec:"r"`
	ReadBytes  int64 `codec:"rb"`
	Writes     int64 `codec:"w"`
	WriteBytes int64 `codec:"wb"`
}

// Traffic is what an instance has read from and written to one of its volumes, as far as it was measured.
type Traffic struct {
	structs.Meta
	ID         structs.AttachmentID `codec:"id"`
	InstanceID structs.InstanceID   `codec:"i"`
	VolumeID   structs.VolumeID     `codec:"v"`
	HostID     structs.HostID       `codec:"h"`
	Last       Counters             `codec:"l"` // of the guest, which begins at 0 with each start
	Total      Counters             `codec:"s"`
	At         structs.Time         `codec:"t"`
}

var trafficTable = state.NewTable("volume_traffic", func(v *Traffic) []string {
	return []string{string(v.ID)}
}).Packed()

// TrafficQuery is the message of Client.VolumeTraffic, whose answer is a HostTraffic.
type TrafficQuery struct {
	HostID structs.HostID `codec:"h"`
}

// HostTraffic has the counters of the volumes of a host's running guests.
type HostTraffic struct {
	Samples []TrafficSample `codec:"s"`
}

// TrafficSample is one measurement of one volume.
type TrafficSample struct {
	InstanceID structs.InstanceID `codec:"i"`
	VolumeID   structs.VolumeID   `codec:"v"`
	Counters   Counters           `codec:"c"`
}

// TrafficRequest adds the measurements of a host to the totals. It skips those of volumes and instances
// that the host does not have, and those that are not newer than the stored ones.
type TrafficRequest struct {
	HostID  structs.HostID  `codec:"h"`
	Samples []TrafficSample `codec:"s"`
	Now     structs.Time    `codec:"now"`
}

// TrafficRecord records the traffic of volumes.
var TrafficRecord = fsm.Register(822, "volume-traffic", func(tx *state.Txn, r *TrafficRequest) (fsm.None, error) {
	for _, s := range r.Samples {
		a, c := DiskOf(tx, s.InstanceID, s.VolumeID), s.Counters
		if a == nil || slices.Index(a.Disk.Hosts, r.HostID) != 0 || !c.atLeast(Counters{}) {
			continue
		}
		v := &Traffic{ID: a.ID, InstanceID: s.InstanceID, VolumeID: s.VolumeID, HostID: r.HostID, Last: c, Total: c,
			At: r.Now}
		switch old := trafficTable.Get(tx, string(a.ID)); {
		case old == nil || old.VolumeID != s.VolumeID: // a swap keeps the attachment
		case old.At >= r.Now:
			continue
		case old.HostID == r.HostID && c.atLeast(old.Last):
			v.Total = old.Total.grown(old.Last, c)
		default: // the guest has started anew
			v.Total = old.Total.grown(Counters{}, c)
		}
		trafficTable.Put(tx, v)
	}
	return fsm.None{}, nil
})

func (c Counters) atLeast(o Counters) bool {
	return c.Reads >= o.Reads && c.ReadBytes >= o.ReadBytes && c.Writes >= o.Writes && c.WriteBytes >= o.WriteBytes
}

// grown returns c plus the difference of two measurements.
func (c Counters) grown(from, to Counters) Counters {
	return Counters{c.Reads + to.Reads - from.Reads, c.ReadBytes + to.ReadBytes - from.ReadBytes,
		c.Writes + to.Writes - from.Writes, c.WriteBytes + to.WriteBytes - from.WriteBytes}
}
