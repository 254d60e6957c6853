// Package gossip tracks the agents of a cluster with Serf: their addresses, their roles, and
// whether they seem to be alive. This is only a hint. Whether a host belongs to the cluster is
// decided by its lease (package lease).
package gossip

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// Config configures a Pool.
type Config struct {
	NodeName      string
	BindAddr      string // host:port, TCP and UDP
	AdvertiseAddr string // host:port; "" uses BindAddr
	Key           []byte // encryption key of 16, 24 or 32 bytes; nil disables encryption
	Tags          Tags
	Snapshot      string // file with the known members, for a restarted agent to rejoin them; "" disables it
	Local         bool   // shorter timeouts, for agents on one machine
	WAN           bool   // longer timeouts, for the servers of several regions
	Logger        hclog.Logger
	// Transport, if set, replaces the sockets, and messages are not compressed. The simulator has one.
	Transport memberlist.Transport
}

// Tags describe an agent to the others.
type Tags struct {
	Role      string // server, client, or server+client
	ID        string // of the server or client
	Region    string
	Zone      string
	RPCAddr   string
	HTTPAddr  string
	Expect    int // bootstrap_expect of a server; 0 if it does not bootstrap
	Version   string
	Bootstrap bool // the server already has Raft state
}

func (t Tags) encode() map[string]string {
	return map[string]string{"role": t.Role, "id": t.ID, "region": t.Region, "zone": t.Zone, "rpc": t.RPCAddr,
		"http":   t.HTTPAddr,
		"expect": strconv.Itoa(t.Expect), "version": t.Version, "raft": strconv.FormatBool(t.Bootstrap)}
}

func decodeTags(m map[string]string) Tags {
	expect, _ := strconv.Atoi(m["expect"])
	return Tags{Role: m["role"], ID: m["id"], Region: m["region"], Zone: m["zone"], RPCAddr: m["rpc"],
		HTTPAddr: m["http"], Expect: expect,
		Version: m["version"], Bootstrap: m["raft"] == "true"}
}

// IsServer reports whether the agent runs a server.
func (t Tags) IsServer() bool { return t.Role == "server" || t.Role == "server+client" }

// Member is an agent that gossip knows about.
type Member struct {
	Name   string
	Addr   string
	Status string // alive, left, failed
	Tags   Tags
}

// Pool is this agent's view of the members.
type Pool struct {
	serf    *serf.Serf
	keyring *memberlist.Keyring // nil without encryption
	logger  *log.Logger         // of Serf and memberlist
	events  chan serf.Event
	done    chan struct{}
	wg      sync.WaitGroup
	once    sync.Once // closes done

	mu    sync.Mutex
	hooks []func([]Member)

	serversMu sync.Mutex                 // held while the servers are listed
	servers   atomic.Pointer[serverList] // nil in a small pool
}

// serverList is a result of Pool.Servers.
type serverList struct {
	members []Member
	at      time.Time
}

// New starts gossiping without any other member. Call Join next.
func New(cfg Config) (*Pool, error) {
	host, port, err := splitAddr(cfg.BindAddr)
	if err != nil {
		return nil, fmt.Errorf("gossip: bind address: %w", err)
	}
	sc := serf.DefaultConfig()
	sc.Init()
	sc.NodeName = cfg.NodeName
	sc.Tags = cfg.Tags.encode()
	sc.EnableNameConflictResolution, sc.DisableCoordinates = false, true
	sc.LeavePropagateDelay = 500 * time.Millisecond
	sc.SnapshotPath, sc.RejoinAfterLeave = cfg.Snapshot, true
	sc.MemberlistConfig = memberlist.DefaultLANConfig()
	if cfg.WAN {
		sc.MemberlistConfig = memberlist.DefaultWANConfig()
	}
	if cfg.Local {
		sc.MemberlistConfig = memberlist.DefaultLocalConfig()
		sc.LeavePropagateDelay = 100 * time.Millisecond
	}
	sc.MemberlistConfig.Transport, sc.MemberlistConfig.EnableCompression = cfg.Transport, cfg.Transport == nil
	sc.MemberlistConfig.BindAddr, sc.MemberlistConfig.BindPort = host, port
	sc.MemberlistConfig.AdvertisePort = port
	if cfg.AdvertiseAddr != "" {
		if sc.MemberlistConfig.AdvertiseAddr, sc.MemberlistConfig.AdvertisePort,
			err = splitAddr(cfg.AdvertiseAddr); err != nil {
			return nil, fmt.Errorf("gossip: advertise address: %w", err)
		}
	}
	if cfg.Key != nil {
		if sc.MemberlistConfig.Keyring, err = memberlist.NewKeyring(nil, cfg.Key); err != nil {
			return nil, fmt.Errorf("gossip: invalid encryption key of %d bytes (want 16, 24 or 32)", len(cfg.Key))
		}
	}
	logger := cfg.Logger.Named("gossip").StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})
	sc.Logger, sc.MemberlistConfig.Logger = logger, logger
	p := &Pool{events: make(chan serf.Event, 1024), done: make(chan struct{}), keyring: sc.MemberlistConfig.Keyring,
		logger: logger}
	sc.EventCh = p.events
	t := cfg.Transport
	if t == nil {
		t, err = listen(sc.MemberlistConfig)
	}
	if err != nil {
		return nil, fmt.Errorf("gossip: cannot start on %s: %w", cfg.BindAddr, err)
	}
	if p.serf, err = serf.Create(sc); err != nil {
		_ = t.Shutdown()
		return nil, fmt.Errorf("gossip: cannot start on %s: %w", cfg.BindAddr, err)
	}
	p.wg.Add(1)
	go p.run()
	return p, nil
}

func splitAddr(addr string) (string, int, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.Atoi(port)
	return host, n, err
}

// OnChange registers f to be called with the members that changed. Calls come one at a time, and
// later changes wait while f runs.
func (p *Pool) OnChange(f func([]Member)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hooks = append(p.hooks, f)
}

func (p *Pool) run() {
	defer p.wg.Done()
	for {
		select {
		case e := <-p.events:
			changed := appendChanged(nil, e)
			for range len(p.events) { // hooks may look at all hosts, so they get many changes at once
				changed = appendChanged(changed, <-p.events)
			}
			if slices.ContainsFunc(changed, func(m Member) bool { return m.Tags.IsServer() }) {
				p.serversChanged()
			}
			p.mu.Lock()
			hooks := p.hooks
			p.mu.Unlock()
			for _, f := range hooks {
				f(changed)
			}
		case <-p.done:
			return
		}
	}
}

func appendChanged(changed []Member, e serf.Event) []Member {
	event, _ := e.(serf.MemberEvent)
	for _, m := range event.Members {
		changed = append(changed, convert(m))
	}
	return changed
}

func convert(m serf.Member) Member {
	return Member{Name: m.Name, Addr: net.JoinHostPort(m.Addr.String(), strconv.Itoa(int(m.Port))),
		Status: statusOf(m).String(), Tags: decodeTags(m.Tags)}
}

// statusOf counts a member as alive until it has left. Serf's status "leaving" can last for ever: an agent that
// has only heard of a leave applies it when that member returns, and the member never learns of that.
func statusOf(m serf.Member) serf.MemberStatus {
	if m.Status == serf.StatusLeaving {
		return serf.StatusAlive
	}
	return m.Status
}

// Join contacts the agents at addrs and returns how many of them answered. It fails only if none
// did.
func (p *Pool) Join(addrs []string) (int, error) {
	n, err := p.serf.Join(addrs, true)
	p.serversChanged()
	if err != nil && n == 0 {
		return 0, fmt.Errorf("gossip: cannot join any of %v: %s", addrs, joinFailure(err))
	}
	return n, nil
}

// joinFailure turns memberlist's list of errors, which has several lines, into one line.
func joinFailure(err error) string {
	var list interface{ WrappedErrors() []error }
	if !errors.As(err, &list) {
		return err.Error()
	}
	var reasons []string
	for _, e := range list.WrappedErrors() {
		reason := e.Error()
		if strings.Contains(reason, "crypt") || strings.HasSuffix(reason, "EOF") {
			reason += " (do both agents have the same gossip key?)"
		}
		reasons = append(reasons, reason)
	}
	return strings.Join(reasons, "; ")
}

// Addr returns the address at which other agents reach this one.
func (p *Pool) Addr() string { return convert(p.serf.LocalMember()).Addr }

// Tags returns this agent's tags.
func (p *Pool) Tags() Tags { return decodeTags(p.serf.LocalMember().Tags) }

// SetTags changes this agent's tags and announces them.
func (p *Pool) SetTags(t Tags) error { return p.serf.SetTags(t.encode()) }

// Members returns all known agents, including this one and those that have left or failed.
func (p *Pool) Members() []Member {
	var out []Member
	for _, m := range p.serf.Members() {
		out = append(out, convert(m))
	}
	return out
}

// Len returns the number of Members.
func (p *Pool) Len() int { return p.serf.NumNodes() }

// In a pool of more than fewMembers, Servers keeps its result until a server changes, because clients
// call it for each request. The result also ends after serversAge: Serf drops events when many come at
// once.
const (
	fewMembers = 64
	serversAge = 3 * time.Second
)

// Servers returns the servers that are alive, including this one. In a large pool no caller waits for
// another, because in a simulator tens of thousands of goroutines call it.
func (p *Pool) Servers() []Member {
	kept := p.servers.Load()
	if kept == nil {
		p.serversMu.Lock()
	} else if time.Since(kept.at) <= serversAge || !p.serversMu.TryLock() {
		return slices.Clone(kept.members)
	}
	defer p.serversMu.Unlock()
	return slices.Clone(p.listServers())
}

// serversChanged renews the result of Servers.
func (p *Pool) serversChanged() {
	p.serversMu.Lock()
	defer p.serversMu.Unlock()
	p.listServers()
}

// listServers reads the servers from Serf, and keeps them in a large pool. The caller holds serversMu.
func (p *Pool) listServers() (servers []Member) {
	members := p.serf.Members()
	for _, m := range members {
		if (Tags{Role: m.Tags["role"]}).IsServer() && statusOf(m) == serf.StatusAlive {
			servers = append(servers, convert(m))
		}
	}
	if len(members) > fewMembers {
		p.servers.Store(&serverList{servers, time.Now()})
	} else {
		p.servers.Store(nil)
	}
	return servers
}

// Leave announces that this agent leaves on purpose. Call Close afterwards.
func (p *Pool) Leave() error { return p.serf.Leave() }

// Close stops gossiping. Without a previous Leave, the other agents see a failure. Further calls do
// nothing.
func (p *Pool) Close() error {
	p.logger.SetOutput(io.Discard) // a running probe would report the closed socket as an error
	err := p.serf.Shutdown()
	p.once.Do(func() { close(p.done) })
	p.wg.Wait()
	return err
}
