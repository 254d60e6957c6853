package volumes

import (
	"iter"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// QoS has limits for the traffic of volumes. Types refer to it.
type QoS struct {
	structs.Meta
	ID   string `codec:"id"`
	Name string `codec:"n"`
	// Consumer is front-end, back-end or both. Only the hypervisor, the front end, applies limits.
	Consumer  string            `codec:"c"`
	Specs     map[string]string `codec:"s,omitempty"`
	CreatedAt structs.Time      `codec:"created"`
}

// Limits bound the traffic of a volume per second; 0 is no limit.
type Limits struct {
	TotalBytes int64 `codec:"tb,omitempty"`
	ReadBytes  int64 `codec:"rb,omitempty"`
	WriteBytes int64 `codec:"wb,omitempty"`
	TotalIOPS  int64 `codec:"ti,omitempty"`
	ReadIOPS   int64 `codec:"ri,omitempty"`
	WriteIOPS  int64 `codec:"wi,omitempty"`
}

var qosTable = state.NewTable("volume_qos", func(v *QoS) []string { return []string{v.ID} })

// GetQoS returns QoS specs, or nil.
func GetQoS(r state.Reader, id string) *QoS { return qosTable.Get(r, id) }

// AllQoS iterates over all QoS specs.
func AllQoS(r state.Reader) iter.Seq[*QoS] { return qosTable.All(r) }

// LimitsOf returns the limits that the hypervisor applies to a volume.
func LimitsOf(r state.Reader, v *Volume) Limits {
	q := GetQoS(r, GetType(r, v.TypeID).QoSID)
	if q == nil || q.Consumer == "back-end" {
		return Limits{}
	}
	return Limits{q.limit("total_bytes_sec", v), q.limit("read_bytes_sec", v), q.limit("write_bytes_sec", v),
		q.limit("total_iops_sec", v), q.limit("read_iops_sec", v), q.limit("write_iops_sec", v)}
}

// limit returns a spec, or its variant per gigabyte within the bounds that the specs give.
func (q *QoS) limit(name string, v *Volume) int64 {
	number := func(suffix string) int64 {
		n, _ := strconv.ParseInt(q.Specs[name+suffix], 10, 64) // any other text is no limit
		return max(n, 0)
	}
	if number("_per_gb") == 0 {
		return number("")
	}
	n := max(number("_per_gb")*v.SizeGiB, number("_per_gb_min"))
	if most := number("_max"); most > 0 {
		return min(n, most)
	}
	return n
}
