package volumes

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A volume moves to a store with another name in three steps. The target is created empty, with one copy.
// One host, which may use both stores, copies the data: by a job, or by a swap if an instance on that host
// has the volume. Then a single log entry makes the target the volume's layout. The layout that is left
// over, after a success or a failure, becomes remnants.

// Move is the move of a volume to another store. Meanwhile the volume accepts no other work.
type Move struct {
	Target Layout               `codec:"t"`
	TypeID structs.VolumeTypeID `codec:"ty"` // that the volume has in the target
	Zone   string               `codec:"z"`
	// HostID copies the data. It is among the Hosts of both layouts.
	HostID structs.HostID `codec:"h"`
	// Swap says that the instance of the volume copies it, in place of a JobMove.
	Swap bool `codec:"sw,omitempty"`
	// Job is the JobCreate of the target, and then the JobMove.
	Job Job `codec:"j"`
	// Status is the one that the move has given the volume, or "".
	Status Status `codec:"s,omitempty"`
	// Restored says that the swap may have ended in a history that a restore has lost.
	Restored bool `codec:"rs,omitempty"`
}

// Swapping reports whether the guest of the volume may be on either layout. m may be nil.
func (m *Move) Swapping() bool { return m != nil && m.Swap && m.Job.Kind == JobMove }

// worker returns the host that executes the job of a move, or "" if none does.
func (m *Move) worker() structs.HostID {
	switch {
	case m.Job.Kind == JobCreate:
		return m.Target.Engine
	case m.Swap:
		return ""
	}
	return m.HostID
}

// MoveRequest moves a volume to a store with another name: with TypeID to any that matches this new type,
// and otherwise to Store. The proposer has checked that the user may use the type.
type MoveRequest struct {
	Action
	UserID structs.UserID       `codec:"u"`
	TypeID structs.VolumeTypeID `codec:"t,omitempty"`
	Store  string               `codec:"st,omitempty"`
	HostID structs.HostID       `codec:"h,omitempty"` // of Store; "" for a shared one
	// Lock gives an available volume the status maintenance.
	Lock bool `codec:"l,omitempty"`
}

// MustLeaveStore reports whether no store with the name of the volume's matches a type.
func (v *Volume) MustLeaveStore(r state.Reader, t *Type) bool {
	if v.Shared != "" {
		return v.checkSharedType(r, t) != nil
	}
	for s := range Stores(r) {
		if s.Name == v.Store && t.Unmet(s) == "" {
			return false
		}
	}
	return v.Store != ""
}

// BeginMove is the part of a command that applies a MoveRequest. The caller has checked that the volume's
// instance is at rest. upgraded reports whether a host knows such moves.
func BeginMove(tx *state.Txn, r *MoveRequest, upgraded func(structs.HostID) bool) error {
	v, err := edit(tx, r.VolumeID)
	if err != nil {
		return err
	}
	v.stopFollowing(r.Now)
	t := GetType(tx, cmp.Or(r.TypeID, v.TypeID))
	if r.TypeID != "" {
		err = v.checkNewType(tx, t, r.TypeID)
	}
	disk := attachmentTable.First(tx, "volume", string(v.ID))
	if err := cmp.Or(err, v.checkMayLeaveStore(tx, disk)); err != nil {
		return err
	}
	if disk != nil && disk.Disk == nil {
		disk = nil
	}
	m, err := v.planMove(tx, t, r, upgraded)
	if err != nil {
		return err
	}
	if err := cmp.Or(v.checkUpgraded(m, upgraded), checkNoRemnant(tx, &m.Target)); err != nil {
		return err
	}
	switch {
	case r.TypeID != "":
		m.Status = Retyping
	case r.Lock && v.Status == Available:
		m.Status = Maintenance
	}
	if r.TypeID == "" && settings.Reached(tx, fsm.FormatLocality) {
		v.Placement = PlacedByChoice
	}
	v.LastJob++
	m.Job = Job{Number: v.LastJob, Kind: JobCreate, RequestID: r.RequestID}
	v.Move, v.Status, v.Migration = m, cmp.Or(m.Status, v.Status), MigrationRunning
	setPending(tx, disk, &Pending{Swap: true, UserID: r.UserID, RequestID: r.RequestID})
	route(tx, v, r.Now)
	dispatch(tx, v, r.Now)
	return nil
}

// checkMayLeaveStore refuses to move a volume. first is its first attachment, or nil.
func (v *Volume) checkMayLeaveStore(r state.Reader, first *Attachment) error {
	const action = "move it to another store"
	allowed := []Status{Available, InUse}
	if first != nil && first.Disk != nil && len(first.Disk.Hosts) == 0 { // its instance is offloaded
		allowed = append(allowed, Reserved)
	}
	if err := cmp.Or(v.checkMovable(r, action, allowed...), v.CheckUngrouped(action), checkUnread(r, v)); err != nil {
		return err
	}
	switch {
	case snapshotTable.First(r, "volume", string(v.ID)) != nil:
		return Invalid("volume", "Volume %s must not have snapshots to %s.", v.ID, action)
	case len(slices.Collect(VolumeAttachments(r, v.ID))) > 1:
		return Invalid("volume", "Volume %s must not have several attachments to %s.", v.ID, action)
	case v.NoData || !v.Reachable(r):
		return Invalid("volume", "The data of volume %s cannot be reached now.", v.ID)
	case v.hasWork() || v.Unmeasured || first != nil && first.Disk != nil && first.Disk.Pending != nil:
		return Invalid("volume", "Volume %s has work under way. Try again when that has ended.", v.ID)
	}
	return nil
}

// planMove chooses the host that copies a volume, and the target. The host of a guest has no alternative.
func (v *Volume) planMove(r state.Reader, t *Type, req *MoveRequest,
	upgraded func(structs.HostID) bool) (*Move, error) {
	hosts := v.Hosts
	if len(hosts) == 0 {
		hosts = []structs.HostID{req.HostID, v.Engine}
		for s := range Stores(r) {
			if s.Name == v.Store && upgraded(s.HostID) {
				hosts = append(hosts, s.HostID)
			}
		}
	}
	why := "No host that is up reaches both the store of the volume and another one that it could move to"
	tried := map[string]bool{} // hosts with the same stores have the same result
	for _, host := range hosts {
		names := slices.DeleteFunc(usableStores(r, host), func(name string) bool {
			return name == v.Store || req.Store != "" && name != req.Store
		})
		key := strings.Join(names, " ")
		if key == "" || tried[key] || !v.usableOn(r, host) || len(v.Hosts) == 0 && !upgraded(host) {
			continue
		}
		tried[key] = true
		s, err := v.chooseTarget(r, &wish{t: t, sizeGiB: v.SizeGiB, stores: names, zone: v.Zone}, req.HostID, host)
		if err != nil {
			why = err.Message
			continue
		}
		if len(v.Hosts) > 0 && s.Shared == "" && s.HostID != host { // its loss would stop the guest's writes
			why = "A volume in use can move to a local store only on the host of its instance"
			continue
		}
		m := &Move{TypeID: t.ID, Zone: s.Zone, HostID: host, Swap: len(v.Hosts) > 0, Target: Layout{ID: v.ID,
			Store: s.Name, SizeGiB: v.SizeGiB, Generation: v.Generation + 2, Engine: s.HostID,
			Hosts: []structs.HostID{host}, Encrypted: v.Encrypted, Shared: s.Shared, Filling: true}}
		if s.Shared == "" {
			m.Target.Copies = []Copy{{HostID: s.HostID}}
		}
		return m, nil
	}
	if slices.ContainsFunc(v.Involved(), func(h structs.HostID) bool { return !upgraded(h) }) {
		return nil, errHostIsOld(v.ID)
	}
	if req.TypeID == "" {
		return nil, Invalid("host", "%s.", why)
	}
	return nil, Invalid("input received", "%s.", why)
}

// usableOn reports whether a host is up and can connect the volume.
func (v *Volume) usableOn(r state.Reader, host structs.HostID) bool {
	return reachable(r, host, v.Store) && CanConnect(r, host, v.Store) &&
		(v.Shared != "" || host == v.Engine || GetStore(r, host, v.Store).Replicates)
}

// chooseTarget returns the store for the first copy of a volume that moves, if there is also room for the
// further ones. named is the host that it must be on, or "". near is preferred.
func (v *Volume) chooseTarget(r state.Reader, w *wish, named, near structs.HostID) (*Store, *structs.Error) {
	if named != "" {
		w.hints.Hosts = []structs.HostID{named}
	}
	for len(w.beside) == 0 || len(w.beside) < w.t.copies(w.beside[0]) {
		s, err := w.another(r, []structs.HostID{near})
		if err != nil {
			return nil, err
		}
		w.beside, w.stores, w.hints = append(w.beside, s), []string{s.Name}, Hints{}
	}
	return w.beside[0], nil
}

func (v *Volume) checkUpgraded(m *Move, upgraded func(structs.HostID) bool) error {
	for _, host := range append(v.Involved(), m.Target.Involved()...) {
		if !upgraded(host) {
			return errHostIsOld(v.ID)
		}
	}
	return nil
}

func errHostIsOld(id structs.VolumeID) error {
	return Invalid("volume", "Volume %s can move to another store only after an upgrade of its hosts.", id)
}

// checkNoRemnant refuses a target whose data could be mistaken for that of an earlier move.
func checkNoRemnant(r state.Reader, target *Layout) error {
	for m := range remnantTable.All(r) {
		if m.VolumeID == target.ID && m.Store == target.Store &&
			(m.Shared != "" || slices.Contains(target.Involved(), m.HostID)) {
			return Invalid("volume", "The earlier data of volume %s is still being removed from that store. Try "+
				"again when that has ended.", target.ID)
		}
	}
	return nil
}

// setPending sets the pending change of an attachment, which may be nil, and leaves its volume alone.
func setPending(tx *state.Txn, old *Attachment, p *Pending) {
	if old != nil && old.Disk != nil {
		a := *old
		a.Disk = new(*old.Disk)
		a.Disk.Pending = p
		attachmentTable.Put(tx, &a)
	}
}

// moveJobEnded applies the outcome of the job of a move. err is nil after a success.
func moveJobEnded(tx *state.Txn, v *Volume, err *structs.Error, now structs.Time) {
	if err != nil || v.Move.Job.Kind == JobMove {
		endMove(tx, v, err, now)
		return
	}
	v.LastJob++
	v.Move.Job.Number, v.Move.Job.Kind = v.LastJob, JobMove
}

// checkMoveHosts ends a move that has lost a host. A swap goes on, because only the host of its guest knows
// which layout has the data.
func checkMoveHosts(tx *state.Txn, v *Volume, now structs.Time) {
	m := v.Move
	if m == nil || m.Swapping() || reachable(tx, v.Engine, v.Store) && reachable(tx, m.HostID, v.Store) &&
		reachable(tx, m.HostID, m.Target.Store) && reachable(tx, m.Target.Engine, m.Target.Store) {
		return
	}
	endMove(tx, v, publicError(structs.KindUnavailable, "a host of the volume or of its new store is down"), now)
}

// endMove leaves a copy of a volume with one layout: the target, or after an error the old one.
func endMove(tx *state.Txn, v *Volume, err *structs.Error, now structs.Time) {
	m, dropped := v.Move, v.Move.Target.Generation
	if v.Move = nil; err == nil {
		t := GetType(tx, m.TypeID)
		dropped = v.Generation
		v.Layout, v.TypeID, v.Multiattach, v.Zone = m.Target, t.ID, t.Multiattach(), m.Zone
		v.Migration, v.Filling = MigrationSuccess, false
		v.addMissingCopies(tx, t, now)
		if v.Doubt != nil { // it was about the old layout
			v.Doubt, v.Status = nil, attachedStatus(tx, v.ID)
		}
	} else {
		v.Migration = MigrationError
		addMessage(tx, v, &Job{Kind: JobMove, RequestID: m.Job.RequestID}, err.Kind, publicCause(err), err.Message, now)
	}
	v.Generation = max(v.Generation, dropped+1) // a later move may return to the other store
	setPending(tx, attachmentTable.First(tx, "volume", string(v.ID)), nil)
	if v.Status == m.Status { // an administrator may have reset the status
		v.Status = attachedStatus(tx, v.ID)
	}
	route(tx, v, now)
}

// addMissingCopies gives a volume that has just moved the further copies of its type. If their stores have
// gone meanwhile, a message says so.
func (v *Volume) addMissingCopies(tx *state.Txn, t *Type, now structs.Time) {
	for v.Shared == "" && len(v.Copies) < t.copies(GetStore(tx, v.Engine, v.Store)) {
		s, err := wishBeside(tx, v, v.Copies).another(tx, v.Hosts)
		if err != nil {
			v.Migration = MigrationError
			addMessage(tx, v, &Job{Kind: JobMove, Number: v.LastJob}, err.Kind, err.Message, err.Message, now)
			return
		}
		v.addCopy(s, now)
		v.Migration = MigrationRunning
	}
}

// EndMove records the result of the swap of a volume in a store. failure is "" after a success, and
// otherwise for administrators.
func EndMove(tx *state.Txn, id structs.VolumeID, kind structs.Kind, failure string, now structs.Time) {
	v := GetVolume(tx, id).Copy()
	var err *structs.Error
	if failure != "" {
		err = &structs.Error{Kind: kind, Message: failure}
	}
	m := v.Move
	endMove(tx, v, err, now)
	if dispatch(tx, v, now); m.Restored && err != nil {
		keepData(tx, &m.Target)
	}
}

// restoreMove adapts the move of a volume in a restored state. A swap goes on, because its guest may have
// changed to the target. Any other move ends.
func restoreMove(tx *state.Txn, v *Volume) {
	if v.Move.Restored = v.Move.Swapping(); v.Move.Restored {
		return
	}
	target := v.Move.Target
	endMove(tx, v, errRestored, v.UpdatedAt)
	v.Generation = GetVolume(tx, v.ID).Generation // which the copies are compared with
	putVolume(tx, v, v.UpdatedAt)
	keepData(tx, &target)
}

// keepData keeps hosts from removing the target of a move that may have ended in a history that was lost.
func keepData(tx *state.Txn, target *Layout) {
	for _, host := range target.Involved() {
		deleteRemnant(tx, host, target.ID, target.Store)
	}
}

// inStore returns the volume with the layout that it has in a store, or nil. v may be nil.
func (v *Volume) inStore(name string) *Volume {
	switch {
	case v == nil || v.Store == name:
		return v
	case v.Move != nil && v.Move.Target.Store == name:
		return &Volume{Layout: v.Move.Target}
	}
	return nil
}

// LayoutIn returns the layout of a volume in a store, or nil. "" is the store that has its data.
func (v *Volume) LayoutIn(store string) *Layout {
	if in := v.inStore(cmp.Or(store, v.Store)); in != nil {
		return &in.Layout
	}
	return nil
}

// allHosts returns the hosts that are involved in any layout of the volume.
func (v *Volume) allHosts() []structs.HostID {
	if v.Move == nil {
		return v.Involved()
	}
	return slices.Compact(slices.Sorted(slices.Values(append(v.Involved(), v.Move.Target.Involved()...))))
}

// accountLayouts books the stores of two states of a volume, and leaves remnants. Either may be nil.
func accountLayouts(tx *state.Txn, before, after *Volume) {
	book := func(before, after *Volume) {
		accountStores(tx, before, after)
		accountShared(tx, before, after)
		leaveRemnants(tx, before, after)
	}
	moving := before
	if after != nil && after.Move != nil {
		moving = after
	}
	if moving == nil || moving.Move == nil {
		book(before, after)
		return
	}
	for _, name := range []string{moving.Store, moving.Move.Target.Store} {
		old, now := before.inStore(name), after.inStore(name)
		if now == nil { // its hosts lose their rights
			old = old.Copy()
			old.Generation++
		}
		book(old, now)
	}
}
