package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/extraspec"
)

// specMaxPhysAddr requests a minimum width of physical addresses. Nova turns it into a check of
// cpu_info.
const specMaxPhysAddr = "hw:maxphysaddr_bits"

// capability is an extra spec for an attribute of the host.
type capability struct {
	key      string // as in the flavor
	path     []string
	expr     string // operator expression, see match
	optional bool   // the key has no scope, so hosts without the attribute pass
}

func compareCapabilities(a, b capability) int { return cmp.Compare(a.key, b.key) }

// addCapability adds an extra spec if ComputeCapabilitiesFilter reads it. These are
// "capabilities:a:b..." and keys without a scope; the latter only matter if the host has an
// attribute of that name.
func (p *profile) addCapability(key, value string) {
	c := capability{key: key, path: strings.Split(key, ":"), expr: value}
	switch {
	case key == specMaxPhysAddr:
		c.path, c.expr = []string{"cpu_info", "maxphysaddr", "bits"}, ">= "+value
	case len(c.path) == 1:
		c.optional = true
	case c.path[0] == "capabilities":
		c.path = c.path[1:]
	default:
		return
	}
	if slices.Contains(liveAttributes, c.path[0]) {
		p.liveCaps = append(p.liveCaps, c)
	} else {
		p.capabilities = append(p.capabilities, c)
	}
}

// computeCapabilitiesFilter is Nova's ComputeCapabilitiesFilter. The function match has its
// operators, staticAttribute and liveAttribute have the attributes. A host without an attribute is
// refused if the key has a scope.
type computeCapabilitiesFilter struct{}

func (computeCapabilitiesFilter) name() string { return "ComputeCapabilitiesFilter" }

func (computeCapabilitiesFilter) refuse(p *profile, h *candidate) string {
	for i := range p.capabilities {
		c := &p.capabilities[i]
		root, ok := staticAttribute(h.host, c.path[0])
		if !c.holds(root, ok) {
			return c.why(root, ok)
		}
	}
	return ""
}

func (computeCapabilitiesFilter) applies(q *query) bool { return len(q.liveCaps) > 0 }

func (computeCapabilitiesFilter) pass(q *query, h *candidate) bool {
	return q.firstLiveRefusal(h) == nil
}

func (computeCapabilitiesFilter) why(q *query, h *candidate) string {
	c := q.firstLiveRefusal(h)
	return c.why(q.scheduler.cache.liveAttribute(h, c.path[0]))
}

// firstLiveRefusal returns the first live capability that the host does not have, or nil.
func (q *query) firstLiveRefusal(h *candidate) *capability {
	for i := range q.liveCaps {
		c := &q.liveCaps[i]
		if !c.holds(q.scheduler.cache.liveAttribute(h, c.path[0])) {
			return c
		}
	}
	return nil
}

// holds reports whether a host has the capability. root is the attribute at the start of the path,
// and there tells whether the host has it.
func (c *capability) holds(root any, there bool) bool {
	if !there {
		return c.optional
	}
	v, ok := descend(root, c.path[1:])
	return ok && extraspec.Match(textOf(v), c.expr)
}

func (c *capability) why(root any, there bool) string {
	if there {
		if v, ok := descend(root, c.path[1:]); ok {
			return fmt.Sprintf("%s wants %q, it has %q", c.key, c.expr, textOf(v))
		}
	}
	return fmt.Sprintf("%s wants %q, it has no such capability", c.key, c.expr)
}
