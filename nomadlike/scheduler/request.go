package scheduler

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// Request describes the host that an instance needs. Its maps and slices belong to the state and
// must not be changed.
type Request struct {
	EvaluationID structs.EvaluationID
	InstanceID   structs.InstanceID
	OperationID  structs.OperationID
	ProjectID    structs.ProjectID
	Flavor       string // name of the flavor
	FlavorID     structs.FlavorID
	ImageID      structs.ImageID       // "" for an instance that boots from a volume
	ServerGroup  structs.ServerGroupID // "" if it is in no group
	Resources    instances.Resources
	ExtraSpecs   map[string]string // of the flavor
	ImageProps   map[string]string
	Zone         string           // requested availability zone; "" for any
	Host         string           // name of the requested host; "" for any
	Avoid        []structs.HostID // hosts where the operation has failed, and Keepers
	// Keepers have kept disks of the instance. A driver has one guest of an instance, so they cannot take it.
	Keepers  []structs.HostID
	Hints    []byte // scheduler hints as a JSON object; empty if there are none
	Move     *Move  // for an instance that already has a host; otherwise nil
	Networks []*networks.Network
	Services string          // what the instance would miss on a host with networks.Agent.OnlySwitches, or ""
	Restores bool            // a backup is yet to be written to the guest
	Stores   []string        // of the instance's volumes; "" is any store
	Shares   []volumes.Share // of the instance's volumes
	// Hardware is nil if any place inside a host will do. With HardwareError no host will.
	Hardware      *hardware.Request
	HardwareError error

	Slot *jobs.Slot     // nil unless the instance belongs to a job
	Shun structs.HostID // is chosen only if no other host passes the filters
}

// needs returns the resources that the instance needs on host in addition to those that it already
// has there.
func (r *Request) needs(host structs.HostID) instances.Resources {
	if r.Move == nil || r.Move.Source != host {
		return r.Resources
	}
	had := r.Move.Holds
	return instances.Resources{VCPUs: max(0, r.Resources.VCPUs-had.VCPUs),
		MemoryMiB: max(0, r.Resources.MemoryMiB-had.MemoryMiB), DiskGiB: max(0, r.Resources.DiskGiB-had.DiskGiB)}
}

// RequestOf returns the request for an evaluation, from its operation and instance. It returns
// false if the operation does not need a host at the moment.
func RequestOf(r state.Reader, e *instances.Evaluation) (Request, bool) {
	op, ins := instances.GetOperation(r, e.OperationID), instances.GetInstance(r, e.InstanceID)
	if op == nil || ins == nil || ins.OperationID != op.ID || op.Status != instances.OpRunning ||
		op.Step != instances.StepPlace {
		return Request{}, false
	}
	flavor, host, move := &ins.Flavor, ins.RequestedHost, MoveOf(r, op)
	if op.Args.NewFlavor != nil {
		flavor = op.Args.NewFlavor
	}
	if move != nil { // the host requested at its creation no longer matters
		host, move.Holds = "", ResourcesWith(&ins.Flavor, ins.Assignment(r))
		if pin := op.Args.Pin; pin != nil {
			host = pin.Host
		}
	}
	req := requestFor(ins, flavor, host)
	req.EvaluationID, req.OperationID, req.Avoid = e.ID, op.ID, op.AvoidHosts
	for o := range instances.KeptOrphansOf(r, ins.ID) {
		req.Keepers = append(req.Keepers, o.HostID)
		req.Avoid = append(slices.Clip(req.Avoid), o.HostID)
	}
	req.Move, req.Networks = move, networks.DeviceNetworks(r, ins.ID)
	req.Restores = ins.Incomplete != nil || op.Args.Restore != nil
	req.Stores, req.Shares = volumes.InstanceStores(r, ins.ID), volumes.InstanceShares(r, ins.ID)
	if hasEncryptedTPM(r, ins, flavor) { // an older host could not read its state
		req.require(hardware.EncryptsTPM)
	}
	if images.IsEncrypted(r, operation.ImageOf(op, ins)) {
		req.require(hardware.EncryptsImages)
	}
	for _, trait := range poolTraits(r, move) {
		req.require(trait)
	}
	req.setHardware(HardwareOf(r, ins, flavor, op))
	if req.Slot = jobs.SlotOf(r, ins.ID); req.Slot != nil && op.Kind == instances.OpBuild {
		req.Shun = req.Slot.Avoid
	}
	req.Services = servicesOf(r, &req)
	return req, true
}

// require adds a trait to those that the flavor requires.
func (r *Request) require(trait string) {
	specs := map[string]string{}
	maps.Copy(specs, r.ExtraSpecs)
	specs["trait:"+trait] = "required"
	r.ExtraSpecs = specs
}

// poolTraits returns the traits that name the pools of Ceph in which the source of a move has disks. A host
// without them would evacuate the instance to blank disks. move may be nil.
func poolTraits(r state.Reader, move *Move) []string {
	if move == nil {
		return nil
	}
	h := instances.GetHost(r, move.Source)
	if h == nil {
		return nil
	}
	return h.PoolTraits()
}

// hasEncryptedTPM reports whether an instance keeps a TPM with a flavor, and its host encrypts that.
func hasEncryptedTPM(r state.Reader, ins *instances.Instance, flavor *instances.Flavor) bool {
	if ins.HostID == "" || volumes.InstanceKey(r, ins.ID) == nil || !flavor.HardwareInput(ins.ImageProps).HasTPM() {
		return false
	}
	h := instances.GetHost(r, ins.HostID)
	return h != nil && slices.Contains(h.Traits, hardware.EncryptsTPM)
}

// BuildRequest returns the request for an instance that is not stored yet, without its networks.
func BuildRequest(ins *instances.Instance) Request {
	req := requestFor(ins, &ins.Flavor, ins.RequestedHost)
	req.setHardware(hardware.Parse(ins.Flavor.HardwareInput(ins.ImageProps)))
	return req
}

func requestFor(ins *instances.Instance, flavor *instances.Flavor, host string) Request {
	return Request{InstanceID: ins.ID, ProjectID: ins.ProjectID, Flavor: flavor.Name, ServerGroup: ins.ServerGroupID,
		Resources: ResourcesOf(flavor), ExtraSpecs: flavor.ExtraSpecs, ImageProps: ins.ImageProps, Zone: ins.PinnedZone,
		Host: host, Hints: ins.SchedulerHints, FlavorID: flavor.ID, ImageID: ins.ImageID}
}

// ResourcesOf returns the resources that an instance of the flavor needs. The extra specs
// resources[G]:CLASS replace the flavor's own amount of a class with their sum (Nova's
// resource_request). The groups G do not matter, because the host itself supplies these classes.
// As in Nova, specs are ignored if their value is not a whole number of at least 0.
func ResourcesOf(f *instances.Flavor) instances.Resources {
	r := f.Resources()
	var seen [3]bool
	// order-free: it adds whole numbers
	for key, value := range f.ExtraSpecs {
		class, n, ok := resourceSpec(key, value)
		if !ok {
			continue
		}
		amount, i := (*int64)(nil), 0
		switch class {
		case "VCPU":
			amount, i = &r.VCPUs, 0
		case "MEMORY_MB":
			amount, i = &r.MemoryMiB, 1
		case "DISK_GB":
			amount, i = &r.DiskGiB, 2
		default:
			continue
		}
		if !seen[i] {
			*amount, seen[i] = 0, true
		}
		*amount += n
	}
	return r
}

// resourceSpec parses an extra spec "resources[G]:CLASS" with an amount.
func resourceSpec(key, value string) (class string, amount int64, ok bool) {
	class, ok = grouped(key, "resources")
	if !ok {
		return "", 0, false
	}
	amount, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	return class, amount, err == nil && amount >= 0 && amount <= 1<<40
}

// grouped parses a key "<prefix>[G]:<name>" and returns the name. The group G may have letters,
// digits, "_" and "-".
func grouped(key, prefix string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(key, prefix)
	if !ok {
		return "", false
	}
	group, name, ok := strings.Cut(rest, ":")
	if !ok || len(group) > 64 || strings.ContainsFunc(group, notGroupRune) {
		return "", false
	}
	return name, true
}

func notGroupRune(r rune) bool {
	return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_' || r == '-')
}
