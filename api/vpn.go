package api

import "time"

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
