package api

// InstanceRow is the short form of an instance, for long lists.
type InstanceRow struct {
	ID        string   `json:"id"`
	Name      string   `json:"name"`
	ProjectID string   `json:"project_id"`
	State     string   `json:"state"` // Instance.VMState
	Task      string   `json:"task"`
	Progress  int      `json:"progress"`
	Addresses []string `json:"addresses"` // the fixed ones, then the floating ones
	Floating  []string `json:"floating"`
	Flavor    string   `json:"flavor"` // its name
	Host      string   `json:"host"`   // its name; "" except for administrators
	Zone      string   `json:"zone"`
	Locked    bool     `json:"locked"`
	Tags      []string `json:"tags"`
	Created   int64    `json:"created"`   // Unix seconds
	Fault     string   `json:"fault"`     // the message for users, at most 200 bytes
	HostDown  bool     `json:"host_down"` // Instance.HostDown
	Launched  bool     `json:"launched"`  // its build has succeeded
}

// HostRow is the short form of a host, for long lists. Its totals are what the scheduler can allocate.
type HostRow struct {
	ID               string   `json:"id"`
	Name             string   `json:"name"`
	Zone             string   `json:"zone"`
	Status           string   `json:"status"`    // up, suspect, down
	StatusAt         int64    `json:"status_at"` // Unix seconds
	Disabled         bool     `json:"disabled"`
	Draining         bool     `json:"draining"`
	Schedulable      bool     `json:"schedulable"`
	Instances        int64    `json:"instances"`
	VCPUs            int64    `json:"vcpus"`
	VCPUsClaimed     int64    `json:"vcpus_claimed"`
	MemoryMiB        int64    `json:"memory_mib"`
	MemoryClaimedMiB int64    `json:"memory_claimed_mib"`
	DiskGiB          int64    `json:"disk_gib"`
	DiskClaimedGiB   int64    `json:"disk_claimed_gib"`
	CPUPercent       *float64 `json:"cpu_percent"`     // measured; null if unknown
	MemoryUsedMiB    *int64   `json:"memory_used_mib"` // measured; null if unknown
}

// ResourceRow is what the event stream has of a network, port, floating IP, router, security group, image
// or volume snapshot. The OpenStack APIs have the rest.
type ResourceRow struct {
	ID        string `json:"id"`
	Name      string `json:"name"` // of a floating IP: its address
	ProjectID string `json:"project_id"`
	Status    string `json:"status"` // "" for a security group
}

// DrainRow is what the event stream has of a Drain.
type DrainRow struct {
	HostID string `json:"host_id"`
	Status string `json:"status"`
}

// HistoryPoint has the cluster's gauges at one time.
type HistoryPoint struct {
	At               int64 `json:"at"` // Unix seconds
	Instances        int64 `json:"instances"`
	Errors           int64 `json:"errors"`     // instances in the state error
	Operations       int64 `json:"operations"` // that are running
	HostsUp          int64 `json:"hosts_up"`
	VCPUs            int64 `json:"vcpus"`
	VCPUsClaimed     int64 `json:"vcpus_claimed"`
	MemoryMiB        int64 `json:"memory_mib"`
	MemoryClaimedMiB int64 `json:"memory_claimed_mib"`
}
