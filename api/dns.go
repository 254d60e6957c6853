package api

import (
	"context"
	"net/url"
)

// DNSZone is a domain in which projects may publish the names of instances and floating IPs.
type DNSZone struct {
	Name        string   `json:"name,omitempty"` // not in requests
	Projects    []string `json:"projects"`       // ids, or "*" for all
	NameServers []string `json:"name_servers,omitempty"`
}

// DNSRecord has the addresses of a port or a floating IP under a name.
type DNSRecord struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
	SourceID  string   `json:"source_id"` // of the port or floating IP
	ProjectID string   `json:"project_id"`
	Problem   string   `json:"problem"` // why it is not published; "" if it is
}

// DNSZones returns the zones that the project may use, and all for administrators.
func (c *Client) DNSZones(ctx context.Context) (zones []DNSZone, err error) {
	return zones, c.get(ctx, "/v1/dns/zones", nil, &zones)
}

// SetDNSZone creates or replaces a zone. For administrators.
func (c *Client) SetDNSZone(ctx context.Context, z DNSZone) (stored DNSZone, err error) {
	path := "/v1/dns/zones/" + url.PathEscape(z.Name)
	z.Name = ""
	return stored, c.put(ctx, path, z, &stored)
}

// DeleteDNSZone removes a zone and withdraws its names. For administrators.
func (c *Client) DeleteDNSZone(ctx context.Context, name string) error {
	return c.remove(ctx, "/v1/dns/zones/"+url.PathEscape(name), false)
}

// DNSRecords returns the records of the project, and all for administrators.
func (c *Client) DNSRecords(ctx context.Context) (records []DNSRecord, err error) {
	return records, c.get(ctx, "/v1/dns/records", nil, &records)
}
