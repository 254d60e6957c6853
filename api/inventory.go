package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
)

// Inventory lists what a project or user owns, or what uses a resource.
type Inventory struct {
	Groups []ResourceGroup `json:"groups"`
	// Failures has the regions that have not answered, or have refused. Groups lacks their resources.
	Failures []RegionFailure `json:"failures,omitempty"`
	// External names the external services of the regions. Their resources are neither listed nor purged.
	External []string `json:"external,omitempty"`
}

// The values of ResourceGroup.Fate.
const (
	FateStays   = "stays"
	FateDeleted = "deleted"
	FateUnused  = "deleted once unused"
)

// ResourceGroup has the resources of one kind in one region.
type ResourceGroup struct {
	Region string `json:"region"`
	Kind   string `json:"kind"` // instance, job, floating-ip, ...
	// Fate says what happens to them when their owner is deleted without a purge. It is "" in a list of uses.
	Fate      string     `json:"fate,omitempty"`
	Count     int        `json:"count"`
	Resources []Resource `json:"resources"` // at most the first 100
}

// Resource is an item of a ResourceGroup.
type Resource struct {
	ID        string `json:"id"`
	Name      string `json:"name,omitempty"`
	ProjectID string `json:"project_id,omitempty"`
	// Reason says why a purge could not remove it.
	Reason string `json:"reason,omitempty"`
}

// RegionFailure says why an Inventory lacks a region.
type RegionFailure struct {
	Region string `json:"region"`
	Reason string `json:"reason"`
}

// InventoryOptions narrow a request about an owner.
type InventoryOptions struct {
	Local bool // leaves out the other regions of a federation
}

// ProjectResources lists what a project has, which may be deleted. For administrators.
func (c *Client) ProjectResources(ctx context.Context, id string, o InventoryOptions) (Inventory, error) {
	return c.inventory(ctx, http.MethodGet, "projects", id, o)
}

// UserResources lists what belongs to a user, or acts as that user. For administrators.
func (c *Client) UserResources(ctx context.Context, id string, o InventoryOptions) (Inventory, error) {
	return c.inventory(ctx, http.MethodGet, "users", id, o)
}

// PurgeProject removes as much as it can of a disabled or deleted project, with all data, and returns what is left.
// Hosts delete instances and volumes afterwards, so repeat it until nothing is left. For administrators.
func (c *Client) PurgeProject(ctx context.Context, id string, o InventoryOptions) (Inventory, error) {
	return c.inventory(ctx, http.MethodDelete, "projects", id, o)
}

func (c *Client) inventory(ctx context.Context, method, owners, id string, o InventoryOptions) (Inventory, error) {
	var found Inventory
	path := "/v1/" + owners + "/" + url.PathEscape(id) + "/resources"
	response, err := c.do(ctx, method, path, url.Values{"local": {strconv.FormatBool(o.Local)}}, nil)
	if err == nil {
		err = decode(response, &found)
	}
	return found, err
}

// Uses lists what depends on a resource: in the token's project, or for administrators in all. kind is, for example,
// image, network or keypair. The id of a key pair is its name.
func (c *Client) Uses(ctx context.Context, kind, id string) (found Inventory, err error) {
	err = c.get(ctx, "/v1/uses", url.Values{"kind": {kind}, "id": {id}}, &found)
	return found, err
}
