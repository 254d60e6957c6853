package api

import (
	"context"
	"net/url"
)

// ProviderRule drops packets of all instances, whatever their security groups allow.
type ProviderRule struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Direction   string `json:"direction"`          // egress from instances, or ingress to them
	Protocol    string `json:"protocol,omitempty"` // name or number; "" is all
	PortMin     uint16 `json:"port_min,omitempty"` // of the destination; 0 is all
	PortMax     uint16 `json:"port_max,omitempty"` // 0 is PortMin
	Remote      string `json:"remote,omitempty"`   // prefix of the other side; "" is all of IPv4 and IPv6
}

// ProviderRules returns the provider rules by name. For administrators.
func (c *Client) ProviderRules(ctx context.Context) ([]ProviderRule, error) {
	return list[ProviderRule](ctx, c, "/v1/provider-rules", nil, "provider_rules")
}

// PutProviderRule creates a provider rule, or replaces the one with its name. For administrators.
func (c *Client) PutProviderRule(ctx context.Context, rule ProviderRule) (stored ProviderRule, err error) {
	err = c.put(ctx, "/v1/provider-rules/"+url.PathEscape(rule.Name), rule, &stored)
	return stored, err
}

// DeleteProviderRule removes a provider rule. For administrators.
func (c *Client) DeleteProviderRule(ctx context.Context, name string) error {
	return c.remove(ctx, "/v1/provider-rules/"+url.PathEscape(name), false)
}
