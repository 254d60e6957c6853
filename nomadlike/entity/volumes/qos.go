package volumes

import (
	"cmp"
	"iter"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// QoS has limits for the traffic of volumes. Types refer to it.
type QoS struct {
	structs.Meta
	ID   string `codec:"id"`
	Name string `codec:"n"`
	// Consumer is front-end, back-end or both. No store has limits of its own, so the hypervisor
	// applies them for every consumer.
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
	if q == nil {
		return Limits{}
	}
	return q.Limits(v)
}

// Limits returns the limits that the specs give a volume.
func (q *QoS) Limits(v *Volume) Limits {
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

// QoSRequest creates QoS specs if it has a Name, and otherwise changes them. A name that is taken
// is KindConflict. An unknown consumer and deleting a missing key are KindInvalid.
type QoSRequest struct {
	ID       string       `codec:"id"`
	Name     string       `codec:"n,omitempty"`
	Consumer string       `codec:"c,omitempty"` // "" keeps it; that of new specs is back-end
	Specs    MapEdit      `codec:"s"`
	Now      structs.Time `codec:"now"`
}

// QoSPut creates or changes QoS specs, and returns them.
var QoSPut = register(330, "volume-qos-put", func(tx *state.Txn, r *QoSRequest) (*QoS, error) {
	q := QoS{ID: r.ID, Name: r.Name, Consumer: "back-end", CreatedAt: r.Now}
	for other := range AllQoS(tx) {
		if other.Name == r.Name {
			return nil, structs.Errorf(structs.KindConflict, "QoS Specs %s already exists.", r.Name)
		}
		if other.ID == r.ID {
			q = *other
		}
	}
	switch q.Consumer = cmp.Or(r.Consumer, q.Consumer); {
	case q.Name == "":
		return nil, NotFound("QoS spec", r.ID)
	case !slices.Contains([]string{"front-end", "back-end", "both"}, q.Consumer):
		return nil, Invalid("qos specs", "Unknown consumer %s (want front-end, back-end or both).", q.Consumer)
	}
	if err := r.Specs.apply(&q.Specs, "Key"); err != nil {
		return nil, Invalid("qos specs", "%s", err)
	}
	qosTable.Put(tx, &q)
	return &q, nil
})

// QoSTypes returns the types that have the QoS specs.
func QoSTypes(r state.Reader, id string) []*Type {
	return slices.DeleteFunc(slices.Collect(Types(r)), func(t *Type) bool { return t.QoSID != id })
}

// QoSLinkRequest gives a type QoS specs. A type that has other specs is KindInvalid. With Unlink it
// takes them from the type, or from all types if TypeID is "".
type QoSLinkRequest struct {
	ID     string               `codec:"id"`
	TypeID structs.VolumeTypeID `codec:"t,omitempty"`
	Unlink bool                 `codec:"u,omitempty"`
	Now    structs.Time         `codec:"now"`
}

// QoSLink associates QoS specs with a type, or ends that.
var QoSLink = register(331, "volume-qos-link", func(tx *state.Txn, r *QoSLinkRequest) (fsm.None, error) {
	t := GetType(tx, r.TypeID)
	switch {
	case GetQoS(tx, r.ID) == nil:
		return fsm.None{}, NotFound("QoS spec", r.ID)
	case r.Unlink && r.TypeID == "":
		setQoS(tx, "", r.Now, QoSTypes(tx, r.ID)...)
	case t == nil:
		return fsm.None{}, NotFound("Volume type", r.TypeID)
	case r.Unlink && t.QoSID == r.ID:
		setQoS(tx, "", r.Now, t)
	case !r.Unlink && t.QoSID == "":
		setQoS(tx, r.ID, r.Now, t)
	case !r.Unlink && t.QoSID != r.ID:
		return fsm.None{}, Invalid("volume type", "Type %s is already associated with another qos specs: %s", t.ID,
			t.QoSID)
	}
	return fsm.None{}, nil
})

func setQoS(tx *state.Txn, id string, now structs.Time, types ...*Type) {
	for _, old := range types {
		t := *old
		t.QoSID, t.UpdatedAt = id, now
		typeTable.Put(tx, &t)
	}
}

// QoSDeleteRequest deletes QoS specs. If a type has them, it is KindInvalid without Force.
type QoSDeleteRequest struct {
	ID    string       `codec:"id"`
	Force bool         `codec:"f,omitempty"`
	Now   structs.Time `codec:"now"`
}

// QoSDelete deletes QoS specs.
var QoSDelete = register(332, "volume-qos-delete", func(tx *state.Txn, r *QoSDeleteRequest) (fsm.None, error) {
	if qosTable.Delete(tx, r.ID) == nil {
		return fsm.None{}, NotFound("QoS spec", r.ID)
	}
	types := QoSTypes(tx, r.ID)
	if len(types) > 0 && !r.Force {
		return fsm.None{}, Invalid("qos specs", "Qos specs still in use by the type %s. Disassociate them, or set force.",
			types[0].Name)
	}
	setQoS(tx, "", r.Now, types...)
	return fsm.None{}, nil
})
