package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// ConsoleRequest asks for a console of an instance.
type ConsoleRequest struct {
	Protocol string `json:"protocol"` // vnc, spice or serial
	ReadOnly bool   `json:"read_only"`
}

// Console has the URLs of a console. Anyone who has one of them can use the console.
type Console struct {
	ID           string    `json:"id"`  // for RevokeConsole
	URL          string    `json:"url"` // page for a browser
	WebSocketURL string    `json:"websocket_url"`
	ReadOnly     bool      `json:"read_only"`
	ExpiresAt    time.Time `json:"expires_at"` // no session begins after it
}

func consolesPath(instanceID string) string {
	return "/v1/instances/" + url.PathEscape(instanceID) + "/consoles"
}

// CreateConsole returns new URLs for a console of a running instance.
func (c *Client) CreateConsole(ctx context.Context, instanceID string, req ConsoleRequest) (console Console,
	err error) {
	body, err := json.Marshal(req)
	if err != nil {
		return console, err
	}
	response, err := c.do(ctx, http.MethodPost, consolesPath(instanceID), nil, body)
	if err != nil {
		return console, err
	}
	return console, decode(response, &console)
}

// RevokeConsole makes the URLs of one console invalid and ends their sessions.
func (c *Client) RevokeConsole(ctx context.Context, instanceID, consoleID string) error {
	return c.remove(ctx, consolesPath(instanceID)+"/"+url.PathEscape(consoleID), false)
}

// RevokeConsoles makes all console URLs of an instance invalid and ends their sessions.
func (c *Client) RevokeConsoles(ctx context.Context, instanceID string) error {
	return c.remove(ctx, consolesPath(instanceID), false)
}

// RDPConsole says where a host offers the screen of a guest. The user needs an account on that host.
type RDPConsole struct {
	Host          string `json:"host"`
	Port          int    `json:"port"`
	Preconnection string `json:"preconnection"` // what an RDP client sends first, to choose the guest
}

// RDPConsole returns the RDP console of a running instance. It is for administrators.
func (c *Client) RDPConsole(ctx context.Context, instanceID string) (console RDPConsole, err error) {
	response, err := c.do(ctx, http.MethodGet, "/v1/instances/"+url.PathEscape(instanceID)+"/rdp", nil, nil)
	if err != nil {
		return console, err
	}
	return console, decode(response, &console)
}
