package scheduler

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// Move describes an instance that has a host and needs another one.
type Move struct {
	Source   structs.HostID
	Driver   string              // driver of the source; the other host must have the same, to read its data
	SameHost bool                // the instance may stay on its host if the driver can resize it there
	Carries  bool                // the source's driver can move instances to other hosts
	Needs    string              // driver method that the other host needs to receive the instance; "" for none
	Format   fsm.Format          // that the other host's client must know, to take over all disks
	Holds    instances.Resources // resources that the instance has on the source
}

// MoveOf returns the requirements of an operation that moves an instance, and nil for other
// operations.
func MoveOf(r state.Reader, op *instances.Operation) *Move {
	if !operation.Moves(op.Kind) {
		return nil
	}
	t := operation.Of(op.Kind)
	m := &Move{Source: op.SourceID, SameHost: op.Args.SameHost, Carries: true, Needs: t.Takes}
	if h := instances.GetHost(r, op.SourceID); h != nil && m.Needs != "" {
		m.Driver, m.Carries = h.Driver, can(h, t.Gives)
	}
	if ins := instances.GetInstance(r, op.InstanceID); ins != nil && ins.Scratch != nil {
		m.Format = fsm.FormatPlacement
	}
	return m
}

// can reports whether the host's driver implements a method. It returns true for hosts that do not
// report their methods.
func can(h *instances.Host, method string) bool {
	return h.Methods == nil || slices.Contains(h.Methods, method)
}

// MoveRefuses returns the reason why the host cannot receive the instance, or "" if it can. The
// plan applier makes this check again.
func MoveRefuses(m *Move, h *instances.Host) string {
	switch {
	case h.ID == m.Source && !m.SameHost:
		return "the instance is there already"
	case h.ID == m.Source && !can(h, "Resize"):
		return fmt.Sprintf("its driver %s cannot change an instance's flavor where it is (Resize)", h.Driver)
	case h.ID == m.Source:
		return ""
	case h.Format < m.Format:
		return "its client is too old for the instance's ephemeral and swap disks"
	case !m.Carries:
		return fmt.Sprintf("the driver %s of the instance's host cannot give it to another host", m.Driver)
	case m.Driver != "" && m.Driver != h.Driver:
		return fmt.Sprintf("its driver is %s, the instance's host has %s", h.Driver, m.Driver)
	case m.Needs != "" && !can(h, m.Needs):
		return fmt.Sprintf("its driver %s cannot take an instance from another host (%s)", h.Driver, m.Needs)
	}
	return ""
}

// moveHosts refuses hosts that cannot receive the instance from its current host. Nova uses
// ignore_hosts, allow_resize_to_same_host and later checks of the drivers for this.
type moveHosts struct{}

func (moveHosts) name() string                      { return "MoveHosts" }
func (moveHosts) applies(q *query) bool             { return q.Move != nil }
func (moveHosts) pass(q *query, h *candidate) bool  { return MoveRefuses(q.Move, h.host) == "" }
func (moveHosts) why(q *query, h *candidate) string { return MoveRefuses(q.Move, h.host) }
