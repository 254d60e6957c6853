package hyperv

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// guest is an instance during one call.
type guest struct {
	*host
	id     string
	vm     *vm     // nil if Hyper-V has none
	twins  []*vm   // see find
	record *record // nil if the folder has none
	// unreadable is why a record that exists is nil. Such a guest can still be stopped and destroyed.
	unreadable error
	call       string  // method and operation; "" without an operation
	rebuilds   bool    // the call is Rebuild
	unlock     *func() // of the instance; see aside
}

func (g *guest) file(name string) string { return filepath.Join(g.folder(g.id), name) }

// look reads what Hyper-V and the folder have of an instance.
func (h *host) look(ctx context.Context, id string) (*guest, error) {
	g := &guest{host: h, id: id}
	found, err := reread(func() ([]*vm, error) { return h.find(ctx, id) })
	if err != nil {
		return nil, err
	}
	if len(found) > 0 {
		g.vm, g.twins = found[0], found[1:]
	}
	g.record, g.unreadable = h.readRecord(id)
	return g, nil
}

// inspect is look for a call that changes nothing, and needs a virtual machine.
func (d *Driver) inspect(ctx context.Context, id string) (*guest, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	g, err := h.look(ctx, id)
	if err == nil && g.vm == nil {
		err = notFound(id)
	}
	return g, err
}

// method says what a method needs before it works on a guest.
type method struct {
	name string
	// once makes the repetition of a completed call do nothing.
	once bool
	// absent lets the method run without a virtual machine or record.
	absent bool
	// undefined lets it run with a record alone.
	undefined bool
	// urgent ends the jobs of the virtual machine instead of waiting for them, and needs no record.
	urgent bool
	// reads is for a method that leaves an existing virtual machine as it is, and so needs no record.
	reads bool
	// joins leaves the jobs of the virtual machine to the method.
	joins bool
	// between lets the method run while another is in aside.
	between bool
}

// with calls f with the instance locked, its generation admitted, and its virtual machine at rest.
func (d *Driver) with(ctx context.Context, ref driver.InstanceRef, m method, f func(*guest) error) error {
	h, err := d.configured()
	if err != nil {
		return err
	}
	if !m.between {
		unlock, err := d.locks.Lock(ctx, "method of "+ref.InstanceID)
		if err != nil {
			return err
		}
		defer unlock()
	}
	unlock, err := d.locks.Lock(ctx, ref.InstanceID)
	if err != nil {
		return err
	}
	defer func() { unlock() }()
	g, err := h.look(ctx, ref.InstanceID)
	if err != nil {
		return err
	}
	g.unlock = &unlock
	if err := g.admit(ref, m); err != nil {
		return err
	}
	if done, err := h.fence.Done(ref, m.name); m.once && (err != nil || done) {
		return err
	}
	if g.vm != nil && !m.joins {
		if err := h.settle(ctx, g.vm, m.urgent); err != nil {
			return err
		}
	}
	for _, twin := range g.twins {
		if err := h.destroyVM(ctx, twin); err != nil {
			return err
		}
	}
	if err := f(g); err != nil || !m.once {
		return err
	}
	return h.fence.Note(ref, m.name)
}

// aside calls f, which takes long and changes neither record nor virtual machine. Meanwhile filters can
// change, and the lease can stop the guest.
func (g *guest) aside(ctx context.Context, f func() error) error {
	(*g.unlock)()
	err := f()
	*g.unlock, _ = g.locks.Lock(context.WithoutCancel(ctx), g.id) // fails only with its context
	r, unreadable := g.readRecord(g.id)
	g.record = cmp.Or(r, g.record)
	return cmp.Or(err, unreadable)
}

func (g *guest) admit(ref driver.InstanceRef, m method) error {
	if ref.OperationID != "" {
		g.call = m.name + "/" + ref.OperationID
	}
	if g.vm == nil && !m.absent && (!m.undefined || g.record == nil) {
		return cmp.Or(g.unreadable, notFound(g.id))
	}
	var made uint64
	if g.record != nil {
		made = g.record.Generation
	}
	err := g.fence.Admit(ref, made)
	if m.urgent && m.between && !errors.Is(err, driver.ErrConflict) { // a damaged file must not keep a guest running
		return nil
	}
	if err != nil || m.urgent || m.reads || g.vm == nil {
		return err
	}
	if g.record == nil {
		return conflict("instance %s cannot be changed, because %s", g.id, g.damage())
	}
	return nil
}

// isOn returns ErrConflict unless the guest runs or is paused.
func (g *guest) isOn() error {
	if s := g.vm.EnabledState; s != running && s != paused {
		return conflict("instance %s does not run", g.id)
	}
	return nil
}

// isOff returns ErrConflict unless the guest is off.
func (g *guest) isOff() error {
	if g.vm.EnabledState != off {
		return conflict("instance %s is not stopped", g.id)
	}
	return nil
}
