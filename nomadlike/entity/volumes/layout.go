package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Layout says where the data of a volume is, and which hosts may use it.
type Layout struct {
	ID      structs.VolumeID `codec:"id"`
	Store   string           `codec:"st"` // name of the store on each host that has a copy
	SizeGiB int64            `codec:"sz"`
	// Generation rises when Engine changes, a host leaves Hosts, or a copy joins or leaves those
	// that are in sync. Stores refuse lower generations for ever.
	Generation uint64 `codec:"g"`
	// Engine is the host through which all reads and writes go, and that executes the volume's
	// jobs. It is the host of a guest or of a copy; see route. It is "" until the volume is placed.
	Engine structs.HostID `codec:"e"`
	Copies []Copy         `codec:"c"`
	// Hosts have a guest with the volume, or are about to get one. They are sorted.
	Hosts []structs.HostID `codec:"h,omitempty"`
	// Encrypted volumes have a LUKS header before their SizeGiB of data.
	Encrypted bool `codec:"enc,omitempty"`
	// Shared is StoreInfo.Shared of a volume in a shared store. Such a volume has no Copies, each of
	// its Hosts reaches the data directly, and Engine only executes the jobs.
	Shared string `codec:"sh,omitempty"`
	// Filling marks the target of a move. A hypervisor may copy the holes of a volume as data, so the
	// store turns writes of zeros into holes.
	Filling bool `codec:"fill,omitempty" json:",omitempty"`
	// Renewed is the generation at which the volume was created again from a backup, because its hosts were lost. A
	// copy with a lower generation has data that the volume lacks, so its host sets it aside.
	Renewed uint64 `codec:"rn,omitempty" since:"19" json:",omitempty"`
}

// Copy is the data of a volume on one host.
type Copy struct {
	HostID structs.HostID `codec:"h"`
	// Stale says that the copy lacks acknowledged writes, or has none of the data yet. It must not
	// be read. The engine rebuilds it.
	Stale   bool         `codec:"s,omitempty"`
	StaleAt structs.Time `codec:"t,omitempty"`
	// Leaving marks a copy that is removed as soon as all others are in sync.
	Leaving bool `codec:"l,omitempty"`
}

// CopyOn returns the copy on a host, or nil.
func (l *Layout) CopyOn(host structs.HostID) *Copy {
	if i := slices.IndexFunc(l.Copies, func(c Copy) bool { return c.HostID == host }); i >= 0 {
		return &l.Copies[i]
	}
	return nil
}

// InSync returns the hosts whose copies have every acknowledged write.
func (l *Layout) InSync() []structs.HostID {
	var hosts []structs.HostID
	for _, c := range l.Copies {
		if !c.Stale {
			hosts = append(hosts, c.HostID)
		}
	}
	return hosts
}

// Involved returns the hosts that have a copy, the engine or a guest, sorted.
func (l *Layout) Involved() []structs.HostID {
	return l.involved(make([]structs.HostID, 0, 4)) // inlined, so most callers allocate nothing
}

func (l *Layout) involved(buffer []structs.HostID) []structs.HostID {
	hosts := append(buffer, l.Hosts...)
	for _, c := range l.Copies {
		hosts = append(hosts, c.HostID)
	}
	if l.Engine != "" {
		hosts = append(hosts, l.Engine)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// Clone returns a copy that may be changed.
func (l *Layout) Clone() Layout {
	c := *l
	c.Copies, c.Hosts = slices.Clone(l.Copies), slices.Clone(l.Hosts)
	return c
}

// CopyChange is the request of an engine to change which copies are in sync.
type CopyChange struct {
	VolumeID   structs.VolumeID `codec:"v"`
	Generation uint64           `codec:"g"` // at which the engine decided
	// Failed are the hosts whose copies the engine can no longer write, or that may differ from the
	// others.
	Failed []structs.HostID `codec:"f,omitempty"`
	// Rebuilt is the host of a stale copy that has every acknowledged write. The engine acknowledges
	// no write without that copy until it knows the result of the change.
	Rebuilt structs.HostID `codec:"r,omitempty"`
	Reason  string         `codec:"why,omitempty"` // of the failure
}

// Change applies the request of a host to the layout and raises the generation. It returns
// KindConflict and changes nothing if the host does not have the engine, the generation is not the
// present one, or no copy would remain in sync.
func (l *Layout) Change(from structs.HostID, c *CopyChange, now structs.Time) error {
	if from != l.Engine || c.Generation != l.Generation {
		return structs.Errorf(structs.KindConflict, "volume %s is at generation %d with its engine on host %s", l.ID,
			l.Generation, l.Engine)
	}
	next := l.Clone()
	for i := range next.Copies {
		switch held := &next.Copies[i]; {
		case slices.Contains(c.Failed, held.HostID):
			held.markStale(now)
		case held.HostID == c.Rebuilt:
			held.Stale, held.StaleAt = false, 0
		}
	}
	if len(next.InSync()) == 0 {
		return structs.Errorf(structs.KindConflict, "volume %s has no other copy that is in sync", l.ID)
	}
	if !slices.ContainsFunc(next.Copies, func(c Copy) bool { return c.Stale && !c.Leaving }) {
		next.Copies = slices.DeleteFunc(next.Copies, func(c Copy) bool { return c.Leaving })
	}
	if len(next.Copies) == 1 {
		next.Engine = next.Copies[0].HostID
	}
	next.Generation++
	*l = next
	return nil
}

func (c *Copy) markStale(now structs.Time) {
	if !c.Stale {
		c.Stale, c.StaleAt = true, now
	}
}

// Use sets the hosts that may use the volume. The first one gets the engine of a volume with
// several copies. The old engine must be able to finish its writes, or its guest to repeat them;
// otherwise call TakeOver first.
func (l *Layout) Use(hosts ...structs.HostID) {
	engine := l.Engine
	if len(l.Copies) > 1 && len(hosts) > 0 {
		engine = hosts[0]
	} else if inSync := l.InSync(); len(inSync) > 0 && !slices.Contains(inSync, engine) {
		engine = inSync[0]
	}
	l.assign(engine, hosts)
}

// assign sets the engine and the hosts, and raises the generation if a host loses a right.
func (l *Layout) assign(engine structs.HostID, hosts []structs.HostID) {
	if engine != l.Engine || slices.ContainsFunc(l.Hosts, func(h structs.HostID) bool {
		return !slices.Contains(hosts, h)
	}) {
		l.Generation++
	}
	l.Engine, l.Hosts = engine, slices.Compact(slices.Sorted(slices.Values(hosts)))
}

// TakeOver moves the engine away from a lost host, to the host of a copy that is in sync. The lost
// engine may have left writes on only some copies, so all others become stale.
func (l *Layout) TakeOver(survivor structs.HostID, now structs.Time) {
	l.Copies = slices.Clone(l.Copies)
	for i := range l.Copies {
		if l.Copies[i].HostID != survivor {
			l.Copies[i].markStale(now)
		}
	}
	l.Engine = survivor
	l.Generation++
}
