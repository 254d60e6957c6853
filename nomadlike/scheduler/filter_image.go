package scheduler

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
)

// imageKeys are the image properties that parseImageNeeds reads. Each current name comes before its
// old one.
var imageKeys = []string{"hw_architecture", "architecture", "img_hv_type", "hypervisor_type", "hw_vm_mode", "vm_mode",
	"img_hv_requested_version", "hypervisor_version_requires", "hw_maxphysaddr_bits"}

// imageNeeds has the requirements of an image for the hypervisor. "" means no requirement.
type imageNeeds struct {
	arch, hypervisor, mode string // canonical
	version                string // predicates, see versionSatisfies
	addressBits            string
}

func parseImageNeeds(props map[string]string) imageNeeds {
	get := func(name, old string) string {
		if v := props[name]; v != "" {
			return v
		}
		return props[old]
	}
	return imageNeeds{
		arch:        canonicalArch(get("hw_architecture", "architecture")),
		hypervisor:  canonicalHypervisor(get("img_hv_type", "hypervisor_type")),
		mode:        canonicalMode(get("hw_vm_mode", "vm_mode")),
		version:     get("img_hv_requested_version", "hypervisor_version_requires"),
		addressBits: props["hw_maxphysaddr_bits"],
	}
}

// canonicalArch returns Nova's name of an architecture (objects.fields.Architecture).
func canonicalArch(s string) string {
	switch s = strings.ToLower(s); s {
	case "i386", "i486", "i586", "x86_32", "x86_32p":
		return "i686"
	case "amd64":
		return "x86_64"
	}
	return s
}

// canonicalHypervisor returns Nova's name of a hypervisor type (objects.fields.HVType).
func canonicalHypervisor(s string) string {
	if s = strings.ToLower(s); s == "xapi" {
		return "xen"
	}
	return s
}

// canonicalMode returns Nova's name of a VM mode (objects.fields.VMMode).
func canonicalMode(s string) string {
	switch s = strings.ToLower(s); s {
	case "pv":
		return "xen"
	case "hv", "baremetal":
		return "hvm"
	}
	return s
}

// imagePropertiesFilter is Nova's ImagePropertiesFilter. The host must support the image's
// architecture, hypervisor type and VM mode. As in Nova, the hypervisor version is only checked if
// the image has at least one of the three. Hosts of type kvm also pass for qemu, because libvirt
// offers both there. The VM mode of containers is exe, that of all other hypervisors hvm. Unlike in Nova,
// an image must ask for a host with LXC.
type imagePropertiesFilter struct{}

func (imagePropertiesFilter) name() string { return "ImagePropertiesFilter" }

func (imagePropertiesFilter) refuse(p *profile, c *candidate) string {
	h := c.host
	n := &p.image
	if n.addressBits != "" {
		c := capability{key: "hw_maxphysaddr_bits", path: []string{"cpu_info", "maxphysaddr", "bits"},
			expr: ">= " + n.addressBits}
		if root, ok := staticAttribute(h, c.path[0]); !c.holds(root, ok) {
			return c.why(root, ok)
		}
	}
	hv := canonicalHypervisor(h.HypervisorType)
	if hv == "lxc" && n.hypervisor == "" && n.mode == "" { // a disk is no root file system
		return "the host runs containers, and the image has neither hw_vm_mode=exe nor img_hv_type=lxc"
	}
	if n.arch == "" && n.hypervisor == "" && n.mode == "" {
		return ""
	}
	if len(h.Architectures) == 0 || h.HypervisorType == "" {
		return "the host does not report its architectures and hypervisor"
	}
	if n.arch != "" && !slices.ContainsFunc(h.Architectures, func(a string) bool {
		return canonicalArch(a) == n.arch
	}) {
		return fmt.Sprintf("the image wants architecture %s, it has %s", n.arch, strings.Join(h.Architectures, ", "))
	}
	if !n.runsOn(hv) {
		return fmt.Sprintf("the image wants hypervisor %s, it has %s", n.hypervisor, hv)
	}
	mode := "hvm"
	if hv == "lxc" || hv == "lxd" || hv == "openvz" {
		mode = "exe"
	}
	if n.mode != "" && n.mode != mode {
		return fmt.Sprintf("the image wants VM mode %s, it has %s", n.mode, mode)
	}
	if !versionSatisfies(h.HypervisorVersion, n.version) {
		return fmt.Sprintf("the image wants hypervisor version %s, it has %s", n.version,
			versionText(h.HypervisorVersion))
	}
	return ""
}

func (n *imageNeeds) runsOn(hypervisor string) bool {
	return n.hypervisor == "" || n.hypervisor == hypervisor || hypervisor == "kvm" && n.hypervisor == "qemu"
}

// HypervisorRefuses returns why ImagePropertiesFilter, if it is enabled, keeps an image with these properties
// from the hypervisor of a host, or "". It is for a rebuild, which stays on its host.
func HypervisorRefuses(s *settings.ClusterSettings, h *instances.Host, props map[string]string) string {
	n := parseImageNeeds(props)
	if len(s.Filters) > 0 && !slices.Contains(s.Filters, imagePropertiesFilter{}.name()) || h == nil {
		return ""
	}
	hasArch := slices.ContainsFunc(h.Architectures, func(a string) bool { return canonicalArch(a) == n.arch })
	if n.arch != "" && len(h.Architectures) > 0 && !hasArch {
		return "the image wants the architecture " + n.arch + ", which the instance's host lacks"
	}
	if n.runsOn(canonicalHypervisor(h.HypervisorType)) {
		return ""
	}
	return "the image wants hypervisor " + n.hypervisor + ", and the instance's host has another"
}

// versionText formats a hypervisor version, which is major*1e6 + minor*1e3 + micro.
func versionText(v int64) string { return fmt.Sprintf("%d.%d.%d", v/1_000_000, v/1000%1000, v%1000) }

// versionSatisfies reports whether a version meets all predicates, for example ">=6.0, <7.0". An
// invalid predicate is never met. An unknown version (0) meets all.
func versionSatisfies(version int64, predicates string) bool {
	predicates = strings.Trim(strings.TrimSpace(predicates), "()")
	if predicates == "" || version == 0 {
		return true
	}
	for _, p := range strings.Split(predicates, ",") {
		p = strings.TrimSpace(p)
		i := strings.IndexFunc(p, func(r rune) bool { return !strings.ContainsRune("<>=!", r) })
		if i <= 0 {
			return false
		}
		want, ok := parseVersion(strings.TrimSpace(p[i:]))
		if !ok || !orderIs(slices.Compare([]int64{version / 1_000_000, version / 1000 % 1000, version % 1000}, want),
			p[:i]) {
			return false
		}
	}
	return true
}

// parseVersion parses up to three numbers separated by dots. Missing ones are 0.
func parseVersion(s string) ([]int64, bool) {
	out := make([]int64, 3)
	parts := strings.Split(s, ".")
	if len(parts) > len(out) {
		return nil, false
	}
	for i, p := range parts {
		n, err := strconv.ParseInt(p, 10, 32)
		if err != nil {
			return nil, false
		}
		out[i] = n
	}
	return out, true
}

// orderIs reports whether order, the result of a comparison, satisfies the operator op.
func orderIs(order int, op string) bool {
	switch op {
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case "==":
		return order == 0
	case "!=":
		return order != 0
	case ">=":
		return order >= 0
	case ">":
		return order > 0
	}
	return false
}
