package api

import (
	"context"
	"net/url"
)

// Resources is an amount of each class.
type Resources struct {
	VCPUs     int64 `json:"vcpus"`
	MemoryMiB int64 `json:"memory_mib"`
	DiskGiB   int64 `json:"disk_gib"`
}

// CPU describes a host's processor.
type CPU struct {
	Arch     string   `json:"arch"`
	Model    string   `json:"model"`
	Vendor   string   `json:"vendor"`
	Sockets  int      `json:"sockets"`
	Cores    int      `json:"cores"`
	Threads  int      `json:"threads"`
	Features []string `json:"features"`
}

// Host is a compute host.
type Host struct {
	ID                 string            `json:"id"`
	Name               string            `json:"name"`
	Zone               string            `json:"zone"`
	Addr               string            `json:"addr"` // of RPC
	AgentVersion       string            `json:"agent_version"`
	Format             uint32            `json:"format"` // newest log format that its agent knows; 0 below 3
	Epoch              uint64            `json:"epoch"`  // of its lease
	Status             string            `json:"status"` // up, suspect, down
	StatusReason       string            `json:"status_reason"`
	StatusAt           Time              `json:"status_at"`
	Disabled           bool              `json:"disabled"`
	DisabledReason     string            `json:"disabled_reason"`
	ForcedDown         bool              `json:"forced_down"`
	SelfFences         bool              `json:"self_fences"` // it stops guests when its lease ends
	Fence              *Fence            `json:"fence"`       // nil without proof that it is off
	Attestation        *Attestation      `json:"attestation"` // nil until a verifier was asked
	Schedulable        bool              `json:"schedulable"`
	UnschedulableWhy   string            `json:"unschedulable_why"`
	Driver             string            `json:"driver"`
	DriverHealthy      bool              `json:"driver_healthy"`
	DriverHealth       string            `json:"driver_health"`
	DriverMethods      []string          `json:"driver_methods"` // the optional ones that it declares
	FailedChecks       []FailedCheck     `json:"failed_checks"`
	HypervisorType     string            `json:"hypervisor_type"`
	HypervisorVersion  int64             `json:"hypervisor_version"`
	HypervisorHostname string            `json:"hypervisor_hostname"`
	Architectures      []string          `json:"architectures"`
	CPU                CPU               `json:"cpu"`
	Total              Resources         `json:"total"`
	Reserved           Resources         `json:"reserved"`
	Capacity           Resources         `json:"capacity"`        // total that the scheduler can allocate; not in events
	Used               Resources         `json:"used"`            // not in events
	CPUPercent         *float64          `json:"cpu_percent"`     // measured; nil if unknown
	MemoryUsedMiB      *int64            `json:"memory_used_mib"` // measured; nil if unknown
	Instances          int64             `json:"instances"`
	Building           int64             `json:"building"`
	Traits             []string          `json:"traits"`
	Attributes         map[string]string `json:"attributes"`
	ImageFormats       []string          `json:"image_formats"`
	Hardware           *HostHardware     `json:"hardware"` // nil if the driver reports none; not in events
	Network            *HostNetwork      `json:"network"`  // nil without a network agent; not in events
	CreatedAt          Time              `json:"created_at"`
	UpdatedAt          Time              `json:"updated_at"`
	CreateIndex        uint64            `json:"create_index"`
	ModifyIndex        uint64            `json:"modify_index"`
}

// Attestation is what a verifier has said of a host since its agent has started.
type Attestation struct {
	Verdict   string `json:"verdict"` // trusted, untrusted or unknown
	Reason    string `json:"reason"`
	At        Time   `json:"at"` // of the verdict
	ExpiresAt Time   `json:"expires_at"`
	Error     string `json:"error"` // why the last attempt gave no verdict
}

// FailedCheck is something that a host needs and lacks.
type FailedCheck struct {
	Name   string `json:"name"`
	Text   string `json:"text"`
	Cure   string `json:"cure"`   // shell commands for root on the host, one on each line
	Blocks string `json:"blocks"` // instances, networks, "ports on PHYSICAL", volumes, or "" for a warning
}

// HostNetwork is what a host can connect instances to.
type HostNetwork struct {
	TunnelAddress    string            `json:"tunnel_address"` // of VXLAN networks
	PhysicalNetworks []string          `json:"physical_networks"`
	Missing          map[string]string `json:"missing"` // types of networks that the host cannot carry, with the reason
}

// Hosts returns all compute hosts. For administrators.
func (c *Client) Hosts(ctx context.Context) ([]Host, error) {
	return list[Host](ctx, c, "/v1/hosts", nil, "hosts")
}

// Host returns a compute host by its id or name.
func (c *Client) Host(ctx context.Context, id string) (host Host, err error) {
	return host, c.get(ctx, "/v1/hosts/"+url.PathEscape(id), nil, &host)
}

// DeleteHost removes the record of a lost host by its id or name. It fails with 409 for a host that
// is not down or that has instances and, without force, if it may still have guests of deleted
// instances. For administrators.
func (c *Client) DeleteHost(ctx context.Context, id string, force bool) error {
	return c.remove(ctx, "/v1/hosts/"+url.PathEscape(id), force)
}

// Fence is the proof that a host is off.
type Fence struct {
	Method string `json:"method"`  // statement, forced_down, ipmi, redfish or command
	UserID string `json:"user_id"` // "" if the leader fenced the host by itself
	Reason string `json:"reason"`
	At     Time   `json:"at"`
}

// FenceHost powers off a host that is down with its fence agent. With confirmOff it records the
// caller's statement that the host is off instead. For administrators.
func (c *Client) FenceHost(ctx context.Context, id string, confirmOff bool, reason string) (host Host, err error) {
	body := map[string]any{"confirm_off": confirmOff, "reason": reason}
	return host, c.put(ctx, "/v1/hosts/"+url.PathEscape(id)+"/fence", body, &host)
}
