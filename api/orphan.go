package api

import (
	"context"
	"net/url"
)

// Orphan is a guest that the cluster does not know, or that is newer than its instance.
type Orphan struct {
	InstanceID string `json:"instance_id"`
	Name       string `json:"name"` // of the instance; "" if it is not known
	HostID     string `json:"host_id"`
	Host       string `json:"host"`
	Generation uint64 `json:"generation"`
	PowerState int    `json:"power_state"`
	VCPUs      int64  `json:"vcpus"`
	MemoryMiB  int64  `json:"memory_mib"`
	Removing   bool   `json:"removing"`
	// Unknown is set if the cluster has no instance for the guest. Its name, owner, flavor and ports are then
	// from the host's record of it, or empty without one.
	Unknown   bool   `json:"unknown,omitempty"`
	ProjectID string `json:"project_id,omitempty"`
	Flavor    string `json:"flavor,omitempty"` // its name
	// Ports has the id and the MAC address of each port, as "ID=MAC", separated by commas.
	Ports string `json:"ports,omitempty"`
	// Job, Slot and Version are set for the guest of a job. The version may be one that a restore has lost.
	Job     string `json:"job,omitempty"`
	Slot    string `json:"slot,omitempty"`
	Version uint64 `json:"version,omitempty"`
	// Kept is set for a guest that the cluster has replaced, and keeps for its owner: see KeptDisk.
	Kept bool `json:"kept,omitempty"`
}

// Adoption describes the instance for an orphan that the cluster has none for. An existing instance
// takes only the flavor, and needs it only if the guest was resized. The defaults for a new one are in
// the Orphan.
type Adoption struct {
	Name      string `json:"name,omitempty"`
	Flavor    string `json:"flavor,omitempty"`     // id or name
	ProjectID string `json:"project_id,omitempty"` // "" is the guest's, or else the caller's
}

// Orphans returns the orphans of all hosts. For administrators.
func (c *Client) Orphans(ctx context.Context) ([]Orphan, error) {
	return list[Orphan](ctx, c, "/v1/orphans", nil, "orphans")
}

// AdoptOrphan changes or creates the instance to match an orphaned guest on the host. It does not
// touch the guest. For administrators.
func (c *Client) AdoptOrphan(ctx context.Context, host, instance string, as Adoption) error {
	return c.put(ctx, orphanPath(host, instance)+"/adopt", as, &struct{}{})
}

// RemoveOrphan asks a host to destroy an orphan with its disks. For administrators.
func (c *Client) RemoveOrphan(ctx context.Context, host, instance string) error {
	return c.remove(ctx, orphanPath(host, instance), false)
}

func orphanPath(host, instance string) string {
	return "/v1/hosts/" + url.PathEscape(host) + "/orphans/" + url.PathEscape(instance)
}
