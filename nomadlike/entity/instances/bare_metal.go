package instances

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

// What drivers report of bare metal; package driver has the same names.
const (
	TraitBareMetal          = "CUSTOM_BARE_METAL"
	AttributeProvisionState = "provision_state"
	AttributeReservedFor    = "reserved_for_project"
)

// BareMetal reports whether the host is a machine that runs one instance, without a hypervisor.
func (h *Host) BareMetal() bool { return slices.Contains(h.Traits, TraitBareMetal) }

// Whole is BareMetal for the rules of the state machine, which earlier formats lack.
func (h *Host) Whole(s *settings.ClusterSettings) bool {
	return s.Format >= fsm.FormatRemaining && h.BareMetal()
}
