package api

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// VPN is the OpenVPN server of a project.
type VPN struct {
	// State is pending or running while its instance builds or is active, invalid if a part is gone, or down.
	State      string    `json:"state"`
	Address    string    `json:"address"` // the floating IP, or ""
	Port       int       `json:"port"`    // UDP
	ServerName string    `json:"server_name"`
	InstanceID string    `json:"instance_id"`
	NetworkID  string    `json:"network_id"`
	Clients    string    `json:"clients"` // the prefix of their addresses
	CreatedAt  time.Time `json:"created_at"`
	Reason     string    `json:"reason,omitempty"` // why it is invalid
}

// VPNRequest describes a VPN. Every field has a default.
type VPNRequest struct {
	NetworkID string `json:"network_id,omitempty"`
	Clients   string `json:"clients,omitempty"`
	Port      int    `json:"port,omitempty"`
	KeyName   string `json:"key_name,omitempty"`
}

// VPNProfileRequest asks the servers for the profile of a new client.
type VPNProfileRequest struct {
	Name string `json:"name"` // of its certificate
}

// VPNProfile is the configuration of an OpenVPN client. It has a private key, of which no copy is kept.
type VPNProfile struct {
	ID   string `json:"id"` // of its certificate
	Text string `json:"text"`
}

const vpnProfile = `client
dev tun
proto udp4
remote %s %d
nobind
tun-mtu 1300
remote-cert-tls server
verify-x509-name %s name
<ca>
%s</ca>
<cert>
%s</cert>
<key>
%s</key>
`

// Profile returns the configuration of an OpenVPN client. The arguments are in PEM.
func (v VPN) Profile(ca, certificate, key string) string {
	return fmt.Sprintf(vpnProfile, v.Address, v.Port, v.ServerName, ca, certificate, key)
}

// VPN returns the VPN of the token's project. It fails with 404 if there is none.
func (c *Client) VPN(ctx context.Context) (v VPN, err error) {
	err = c.get(ctx, "/v1/vpn", nil, &v)
	return v, err
}

// CreateVPN starts the VPN, and returns before its guest has booted.
func (c *Client) CreateVPN(ctx context.Context, req VPNRequest) (v VPN, err error) {
	err = c.Call(ctx, http.MethodPost, "/v1/vpn", req, &v)
	return v, err
}

// CreateVPNProfile has a server make a key and a profile. To keep the key on this machine, use IssueCertificate
// and VPN.Profile.
func (c *Client) CreateVPNProfile(ctx context.Context, req VPNProfileRequest) (p VPNProfile, err error) {
	err = c.Call(ctx, http.MethodPost, "/v1/vpn/profiles", req, &p)
	return p, err
}

// DeleteVPN deletes the VPN with its instance and floating IP.
func (c *Client) DeleteVPN(ctx context.Context) error {
	return c.Call(ctx, http.MethodDelete, "/v1/vpn", nil, nil)
}
