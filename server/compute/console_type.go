package compute

import (
	"cmp"
	"net/url"
	"strings"
	"time"
)

// Consoles has the settings of remote consoles. The URLs are those of external proxies. A type
// without one uses the built-in proxy, or is disabled.
type Consoles struct {
	BuiltIn        bool          // servers serve /console
	PublicURL      string        // scheme and host of the built-in proxy; "" is those of the request
	VNCURL         string        // [vnc]novncproxy_base_url
	SPICEURL       string        // [spice]html5proxy_base_url
	SPICEDirectURL string        // [spice]spice_direct_proxy_base_url
	SerialURL      string        // [serial_console]base_url
	MKSURL         string        // [mks]mksproxy_base_url
	TokenTTL       time.Duration // [consoleauth]token_ttl; 0 is 10 minutes
	SessionTTL     time.Duration // how long sessions last at most after their token was created
}

// withBuiltIn returns the settings with the built-in proxy for the types that have no URL. root is
// the scheme and host at which the caller has reached the API.
func (c Consoles) withBuiltIn(root string) *Consoles {
	if c.BuiltIn {
		root = strings.TrimSuffix(cmp.Or(c.PublicURL, root), "/")
		// Tools take the path of noVNC's WebSocket from the parameter path.
		c.VNCURL = cmp.Or(c.VNCURL, root+"/console/vnc?path=console/vnc")
		c.SPICEURL = cmp.Or(c.SPICEURL, root+"/console/spice")
		c.SerialURL = cmp.Or(c.SerialURL, webSocketURL(root)+"/console/serial")
		c.MKSURL = cmp.Or(c.MKSURL, root+"/console/mks")
	}
	return &c
}

// webSocketURL replaces the scheme http by ws, and https by wss.
func webSocketURL(page string) string { return "ws" + strings.TrimPrefix(page, "http") }

// ConsoleType is a type of remote console.
type ConsoleType struct {
	Name     string // in requests, such as novnc
	Protocol string // in requests, such as vnc
	Kind     string // driver.ConsoleKind that the proxy connects to
	Base     string // URL of the proxy; "" if it is disabled
}

// Type returns the type with a name and a protocol, or nil. The protocol "" matches all.
func (c *Consoles) Type(protocol, name string) *ConsoleType {
	for _, t := range []ConsoleType{
		{"novnc", "vnc", "vnc", c.VNCURL}, {"spice-html5", "spice", "spice", c.SPICEURL},
		{"spice-direct", "spice", "spice", c.SPICEDirectURL},
		{"serial", "serial", "serial", c.SerialURL}, {"webmks", "mks", "mks", c.MKSURL},
	} {
		if t.Name == name && (protocol == "" || t.Protocol == protocol) {
			return &t
		}
	}
	return nil
}

// Enabled reports whether a protocol has an enabled type.
func (c *Consoles) Enabled(protocol string) bool {
	switch protocol {
	case "vnc":
		return c.VNCURL != ""
	case "spice":
		return c.SPICEURL != "" || c.SPICEDirectURL != ""
	case "serial":
		return c.SerialURL != ""
	case "mks":
		return c.MKSURL != ""
	}
	return false
}

// URL returns the URL of a console for a token. The page of noVNC passes its parameter path on to
// its web socket, so the token is part of that parameter; other pages read the token themselves.
func (t *ConsoleType) URL(token string) string {
	if t.Name != "novnc" {
		return withQuery(t.Base, "token="+token)
	}
	if u, err := url.Parse(t.Base); err == nil && u.Query().Has("path") {
		q := u.Query()
		q.Set("path", q.Get("path")+"?token="+token)
		u.RawQuery = q.Encode()
		return u.String()
	}
	return withQuery(t.Base, "path="+url.QueryEscape("?token="+token))
}

func withQuery(base, parameter string) string {
	if strings.Contains(base, "?") {
		return base + "&" + parameter
	}
	return base + "?" + parameter
}
