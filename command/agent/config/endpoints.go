package config

import (
	"encoding/base64"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// service is one of the agent's three ports, as its settings describe it.
type service struct {
	name      string
	port      int
	address   string // to listen on, "" for bind_addr
	advertise string
	endpoint  *Endpoint // computed
}

func (r *resolver) endpoints() {
	c := r.config
	services := []service{
		{"http", c.Ports.HTTP, c.Addresses.HTTP, c.Advertise.HTTP, &c.HTTP},
		{"rpc", c.Ports.RPC, c.Addresses.RPC, c.Advertise.RPC, &c.RPC},
		{"serf", c.Ports.Serf, c.Addresses.Serf, c.Advertise.Serf, &c.Serf},
	}
	r.ip("bind_addr", c.BindAddr)
	for i, s := range services {
		host := c.BindAddr
		if s.address != "" {
			host = s.address
			r.ip("addresses."+s.name, host)
		}
		r.port(s)
		s.endpoint.Bind = net.JoinHostPort(host, strconv.Itoa(s.port))
		s.endpoint.Advertise = r.advertise(s, host)
		for _, other := range services[:i] {
			if other.port == s.port && s.port != 0 {
				r.errorf("ports."+s.name, "port %d is also ports.%s (want three different ports)", s.port, other.name)
			}
		}
	}
	r.wan()
}

// wan gives the port among regions the addresses of Serf. The kernel chooses both ports, or none.
func (r *resolver) wan() {
	c := r.config
	port := strconv.Itoa(c.Ports.WAN)
	if c.Ports.Serf == 0 && !r.isSet("ports.wan") {
		port = "0"
	}
	bind, _, _ := net.SplitHostPort(c.Serf.Bind)
	host, _, _ := net.SplitHostPort(c.Serf.Advertise)
	if ip := net.ParseIP(c.Advertise.WAN); ip != nil && !ip.IsUnspecified() {
		host = c.Advertise.WAN
	} else if c.Advertise.WAN != "" {
		r.errorf("advertise.wan", "invalid IP address %q (want one that other regions reach)", c.Advertise.WAN)
	}
	c.WAN = Endpoint{net.JoinHostPort(bind, port), net.JoinHostPort(host, port)}
}

func (r *resolver) ip(path, text string) {
	if net.ParseIP(text) == nil {
		r.errorf(path, "invalid IP address %q (want one of this machine, 0.0.0.0 or ::)", text)
	}
}

// port accepts 0 with -dev and for simulated hosts only: others could not find an agent whose port
// changes at each start.
func (r *resolver) port(s service) {
	if s.port == 0 && (r.config.Dev || r.simulator) {
		return
	}
	if s.port < 1 || s.port > 65535 {
		r.errorf("ports."+s.name, "invalid port %d (want 1 to 65535)", s.port)
	}
}

// advertise returns the address that others reach a service at that listens on host.
func (r *resolver) advertise(s service, host string) string {
	path := "advertise." + s.name
	if s.advertise != "" {
		address, ok := withPort(s.advertise, s.port)
		if h, _, _ := net.SplitHostPort(address); !ok || net.ParseIP(h) != nil && net.ParseIP(h).IsUnspecified() {
			r.errorf(path, "invalid address %q (want HOST or HOST:PORT that others reach this agent at)", s.advertise)
		}
		return address
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = r.ownAddress(path, ip.To4() != nil)
	}
	return net.JoinHostPort(host, strconv.Itoa(s.port))
}

// ownAddress returns the source address of the default route, or else the machine's only address.
// It prefers the route because the bridges of guests add addresses: an agent that started once must
// start again.
func (r *resolver) ownAddress(path string, v4 bool) string {
	if ip := r.system.outgoing(v4); ip != nil {
		r.notef("%s is %s, the source address of the default route; set it if other agents reach this one elsewhere",
			path, ip)
		return ip.String()
	}
	found := r.addresses(path, v4)
	if i := slices.Index(found, r.config.Client.Network.NAT().Addr().String()); i >= 0 && len(found) > 1 {
		found = slices.Delete(found, i, i+1) // the last start has added it
	}
	switch {
	case len(found) == 1:
		return found[0]
	case len(found) == 0:
		r.errorf(path, "missing, and this machine has no address that others could reach (want it set, or "+
			"bind_addr = \"127.0.0.1\" for a cluster on this machine only)")
	default:
		r.errorf(path,
			"missing, and this machine has no default route and %d addresses (want the one of %s that other "+
				"agents reach)", len(found), strings.Join(found, ", "))
	}
	return "127.0.0.1"
}

func (r *resolver) addresses(path string, v4 bool) (found []string) {
	addrs, err := r.system.interfaces()
	if err != nil {
		r.errorf(path, "missing, and the addresses of this machine cannot be read: %v", err)
	}
	for _, addr := range addrs {
		network, ok := addr.(*net.IPNet)
		if ok && network.IP.IsGlobalUnicast() && (network.IP.To4() != nil) == v4 {
			found = append(found, network.IP.String())
		}
	}
	return found
}

// outgoing returns the source address of the default route, or nil. Connecting a UDP socket sends
// nothing; the target is an address for documentation.
func outgoing(v4 bool) net.IP {
	target := "[2001:db8::1]:9"
	if v4 {
		target = "192.0.2.1:9"
	}
	conn, err := net.Dial("udp", target)
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }()
	if addr, ok := conn.LocalAddr().(*net.UDPAddr); ok && addr.IP.IsGlobalUnicast() {
		return addr.IP
	}
	return nil
}

// withPort returns host:port for "host", "host:port", "1.2.3.4", "::1", "[::1]" or "[::1]:port",
// and false for anything else.
func withPort(addr string, port int) (string, bool) {
	host, portText := addr, strconv.Itoa(port)
	if h, p, err := net.SplitHostPort(addr); err == nil {
		host, portText = h, p
		if n, err := strconv.Atoi(p); err != nil || n < 1 || n > 65535 {
			return "", false
		}
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	if host == "" || strings.ContainsAny(host, "/ \t@[]") || strings.Contains(host, ":") && net.ParseIP(host) == nil {
		return "", false
	}
	return net.JoinHostPort(host, portText), true
}

// gossip merges what the blocks of the enabled roles say: a process is one member of Serf.
func (r *resolver) gossip() {
	c := r.config
	c.Gossip.RetryInterval = c.Server.RetryInterval
	if c.Dev {
		c.Gossip.RetryInterval = time.Second
	}
	if c.Server.Enabled {
		r.join("server", &c.Server.Gossip)
	}
	if c.Client.Enabled {
		r.join("client", &c.Client.Gossip)
	}
	if c.Client.Enabled && !c.Server.Enabled && len(c.Client.RetryJoin) == 0 && !c.joinsByToken() {
		r.errorf("client.retry_join", "missing (want -join with a token of `kilonova join-token create`, or with "+
			`your own certificates the address of a server, for example ["10.0.0.1"])`)
	}
}

func (r *resolver) join(block string, from *Gossip) {
	into := &r.config.Gossip
	r.gossipKey(block+".encrypt", from.Encrypt)
	for _, addr := range from.RetryJoin {
		address, ok := withPort(addr, Default().Ports.Serf)
		if !ok {
			r.errorf(block+".retry_join", "invalid address %q (want HOST or HOST:PORT of another agent's Serf)", addr)
		} else if !slices.Contains(into.RetryJoin, address) {
			into.RetryJoin = append(into.RetryJoin, address)
		}
	}
	if r.isSet(block + ".retry_interval") {
		into.RetryInterval = from.RetryInterval
	}
	if r.isSet(block + ".retry_max_attempts") {
		into.RetryMax = from.RetryMax
	}
}

func (r *resolver) gossipKey(path, text string) {
	into := &r.config.Gossip
	if text == "" {
		return
	}
	key, err := base64.StdEncoding.DecodeString(text)
	switch {
	case err != nil || len(key) != 32:
		r.errorf(path, "invalid key (want 32 bytes in base64, as `kilonova operator gossip keygen` prints)")
	case into.Key != nil && !slices.Equal(into.Key, key):
		r.errorf(path, "differs from server.encrypt (want the same key in both, or only one of them)")
	default:
		into.Encrypt, into.Key = text, key
	}
}
