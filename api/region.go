package api

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
)

// Region is one cluster of a federation. A cluster that has joined no federation lists only itself.
type Region struct {
	Name string `json:"name"`
	URL  string `json:"url"`
	// Local is set for the region that has answered.
	Local         bool   `json:"local"`
	Authoritative bool   `json:"authoritative"`
	Status        string `json:"status"` // up or down
	// LagMS is 0 if the region has the newest identities, and else at least the time since it has had them.
	LagMS int64 `json:"lag_ms"`
	// CACertificates has the region's CAs in PEM. They verify its URL unless the operator has other certificates.
	CACertificates string `json:"ca_certificates"`
	// Reason says why it is down or held, and Servers has their RPC addresses. Both are for administrators.
	Reason  string   `json:"reason,omitempty"`
	Servers []string `json:"servers,omitempty"`
	// Held is set while it does not follow the authoritative region, whose state went back.
	Held bool `json:"held,omitempty"`
}

// RegionTokenRequest describes a new token for a region.
type RegionTokenRequest struct {
	Region     string `json:"region"`                // that is to join
	URL        string `json:"url,omitempty"`         // of the authoritative region; the first token needs it
	TTLSeconds int64  `json:"ttl_seconds,omitempty"` // 0 is an hour
}

// RegionToken lets one cluster join as a region.
type RegionToken struct {
	Region    string `json:"region"`
	Token     string `json:"token"`
	ExpiresAt Time   `json:"expires_at"`
}

// RegionJoinRequest makes a cluster join.
type RegionJoinRequest struct {
	Secret string `json:"secret"` // the content of the file bootstrap-secret of the server
	Token  string `json:"token"`
	URL    string `json:"url,omitempty"` // of the joining region; the first join needs it
}

// Promotion says which region PromoteRegion has made authoritative, and whether changes may have been lost.
type Promotion struct {
	Region string `json:"region"`
	// HandedOver is set if the former authoritative region has answered, so that no change is lost.
	HandedOver bool `json:"handed_over"`
}

// Regions asks all regions for their status.
func (c *Client) Regions(ctx context.Context) ([]Region, error) {
	return list[Region](ctx, c, "/v1/regions", nil, "regions")
}

// LocalRegion returns the region that answers the client's requests.
func (c *Client) LocalRegion(ctx context.Context) (Region, error) {
	all, err := c.Regions(ctx)
	if i := slices.IndexFunc(all, func(r Region) bool { return r.Local }); i >= 0 {
		return all[i], nil
	}
	return Region{}, cmp.Or(err, errors.New("the server is in none of its regions (want the name of one)"))
}

// RegionMembers returns the servers of all regions.
func (c *Client) RegionMembers(ctx context.Context) ([]Member, error) {
	return list[Member](ctx, c, "/v1/federation/members", nil, "members")
}

// CreateRegionToken creates a token. The first one makes the cluster the authoritative region.
func (c *Client) CreateRegionToken(ctx context.Context, request RegionTokenRequest) (token RegionToken, err error) {
	err = c.put(ctx, "/v1/federation/tokens", request, &token)
	return token, err
}

// JoinRegions makes the cluster a region of the token's federation, and returns it. It needs no credentials.
func (c *Client) JoinRegions(ctx context.Context, request RegionJoinRequest) (region Region, err error) {
	err = c.put(ctx, "/v1/federation/join", request, &region)
	return region, err
}

// SetRegionURL sets the URL at which users reach a region. The catalog derives its endpoints from it.
func (c *Client) SetRegionURL(ctx context.Context, name, address string) error {
	return c.put(ctx, "/v1/regions/"+url.PathEscape(name), map[string]string{"url": address}, new(Region))
}

// RemoveRegion takes a region out of the federation. All users must log in again.
func (c *Client) RemoveRegion(ctx context.Context, name string) error {
	return c.remove(ctx, "/v1/regions/"+url.PathEscape(name), false)
}

// ForceRemoveRegion is RemoveRegion for a region that is off for good. It works while other regions are down, too.
func (c *Client) ForceRemoveRegion(ctx context.Context, name string) error {
	return c.remove(ctx, "/v1/regions/"+url.PathEscape(name), true)
}

// PromoteRegion makes the region the authoritative one.
func (c *Client) PromoteRegion(ctx context.Context) (p Promotion, err error) {
	err = c.put(ctx, "/v1/federation/promote", struct{}{}, &p)
	return p, err
}

// FollowAuthority lets a held region take the older identities of the authoritative one. It deletes the projects and
// users that those lack.
func (c *Client) FollowAuthority(ctx context.Context) (region Region, err error) {
	err = c.put(ctx, "/v1/federation/follow", struct{}{}, &region)
	return region, err
}
