// Package haproxy runs the distribution's HAProxy for a load balancer: one process without root, in the balancer's
// network namespace. The process outlives the agent, and takes a new configuration without closing connections.
package haproxy

import (
	"fmt"
	"net/netip"
	"runtime"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const (
	maxThreads = 4
	// maxReloads is the number of changes that a connection survives. Each change leaves a process behind until its
	// connections have ended.
	maxReloads = 100
)

// The paths in a process's directory. Only run belongs to its user.
const (
	configFile   = "haproxy.cfg"
	logFile      = "log"
	lockFile     = "lock"
	runDir       = "run"
	masterSocket = runDir + "/master"
	statsSocket  = runDir + "/stats"
	peerSocket   = runDir + "/peer"
)

// inherited is that directory as the process sees it. Its user cannot enter the agent's data directory, so it gets a
// descriptor.
const inherited = "/proc/self/fd/3/"

var algorithms = map[string]string{networks.RoundRobin: "roundrobin", networks.LeastConnections: "leastconn",
	networks.SourceIP: "source"}

// text is a configuration that is being written.
type text struct{ strings.Builder }

func (t *text) line(format string, args ...any) { fmt.Fprintf(t, format+"\n", args...) }

// config returns the configuration of a balancer. Its only texts are ids and the request of a monitor, which the state
// has validated.
func config(b *networks.HostBalancer) string {
	var t text
	t.line("global")
	t.line("  maxconn %d", networks.MaxConnections)
	t.line("  no strict-limits") // with fewer files, it serves fewer connections
	t.line("  nbthread %d", min(runtime.NumCPU(), maxThreads))
	t.line("  mworker-max-reloads %d", maxReloads)
	t.line("  max-spread-checks 10ms") // after a reload, members count as up until their first check
	t.line("  stats socket unix@%s level user", inherited+statsSocket)
	t.line("  localpeer own")
	t.line("peers reloads") // hands the sticky clients to the next process
	t.line("  bind unix@%s", inherited+peerSocket)
	t.line("  server own")
	for i := range b.Listeners {
		t.listener(b.VIP.Address, &b.Listeners[i].Listener)
		t.pool(&b.Listeners[i].Pool)
	}
	return t.String()
}

func (t *text) listener(vip netip.Addr, l *networks.Listener) {
	t.line("listen %s", l.ID)
	t.line("  bind %s", netip.AddrPortFrom(vip, uint16(l.Port)))
	if l.Protocol == networks.ProtocolHTTP {
		t.line("  mode http")
		t.line("  option idle-close-on-response") // a client may be about to use an idle connection at a reload
	}
	if l.ForwardedFor {
		t.line("  option forwardfor")
	}
	if l.ConnectionLimit > 0 {
		t.line("  maxconn %d", l.ConnectionLimit)
	}
	for _, from := range l.Allowed {
		t.line("  acl allowed src %s", from)
	}
	if len(l.Allowed) > 0 {
		t.line("  tcp-request connection reject unless allowed")
	}
	t.line("  tcp-request inspect-delay %d", l.Timeouts.Inspect)
	t.line("  timeout client %d", l.Timeouts.ClientData)
	t.line("  timeout server %d", l.Timeouts.MemberData)
	t.line("  timeout connect %d", l.Timeouts.MemberConnect)
	t.line("  retries 3")
	t.line("  option redispatch 1") // each retry of a connection goes to another member
}

func (t *text) pool(p *networks.Pool) {
	if len(p.Members) == 0 {
		return
	}
	t.line("  balance %s", algorithms[p.Algorithm])
	t.line("  hash-type consistent")
	t.line("  option allbackups")
	if p.Sticky {
		t.line("  stick-table type ipv6 size 100k expire 30m peers reloads")
		t.line("  stick on src")
	}
	switch p.Protocol {
	case networks.ProtocolProxy:
		t.line("  default-server send-proxy")
	case networks.ProtocolProxyV2:
		t.line("  default-server send-proxy-v2")
	}
	if p.Monitor != nil {
		t.monitor(p.Monitor)
	}
	for _, m := range p.Members {
		options := ""
		if m.Backup {
			options += " backup"
		}
		if m.MonitorPort != 0 && p.Monitor != nil {
			options += fmt.Sprint(" port ", m.MonitorPort)
		}
		t.line("  server %s %s weight %d%s", m.ID, netip.AddrPortFrom(m.Address, uint16(m.Port)), m.Weight, options)
	}
}

func (t *text) monitor(m *networks.Monitor) {
	t.line("  default-server check inter %ds rise %d fall %d", m.Delay, m.Rise, m.Fall)
	t.line("  timeout check %ds", m.Timeout)
	if m.Type == networks.ProtocolTCP {
		return
	}
	if m.Type == networks.ProtocolHTTPS {
		t.line("  default-server check-ssl verify none")
	}
	t.line("  option httpchk")
	t.line("  http-check send meth %s uri %s", m.Method, m.Path)
	t.line("  http-check expect status %s", m.Codes)
}
