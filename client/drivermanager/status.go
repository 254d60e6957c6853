package drivermanager

import (
	"cmp"
	"slices"
	"time"
)

// State is the state of a plugin process.
type State string

// States of a plugin process.
const (
	StateStarting   State = "starting"   // not running yet since the start of the agent
	StateRunning    State = "running"    // running, healthy or not
	StateRestarting State = "restarting" // crashed, and about to be started again
	StateStopped    State = "stopped"    // after Shutdown
)

// Status describes a plugin for operators.
type Status struct {
	Name       string
	State      State
	Healthy    bool // running, answering, and configured for every host
	PID        int  // 0 if the plugin is not running
	Reattached bool // started by an earlier agent
	StartedAt  time.Time
	Restarts   int    // number of crashes since the start of the agent
	LastError  string // kept after the plugin has recovered
	// LastErrorAt is the time of LastError, or zero.
	LastErrorAt time.Time
	LogFile     string
	Hosts       []HostStatus // sorted by Host
}

// HostStatus describes one host of a plugin for operators.
type HostStatus struct {
	Host       string
	Configured bool // the running plugin has accepted the host's configuration
	// Healthy and HealthDescription come from the newest fingerprint.
	Healthy           bool
	HealthDescription string
	LastError         string
}

// Status returns the present status of the plugin and its hosts.
func (p *Plugin) Status() Status {
	p.mu.Lock()
	s := Status{
		Name: p.config.Name, State: p.state, Restarts: p.restarts, LastError: p.lastError, LastErrorAt: p.lastErrorAt,
		LogFile: p.config.LogFile, Healthy: p.live != nil && !p.live.hung,
	}
	if l := p.live; l != nil {
		s.PID, s.Reattached, s.StartedAt = l.proc.pid, l.reattached, l.since
	}
	drivers := make([]*Driver, 0, len(p.drivers))
	for d := range p.drivers {
		drivers = append(drivers, d)
	}
	p.mu.Unlock()
	for _, d := range drivers {
		h := d.Status()
		s.Hosts = append(s.Hosts, h)
		s.Healthy = s.Healthy && h.Configured
	}
	slices.SortFunc(s.Hosts, func(a, b HostStatus) int { return cmp.Compare(a.Host, b.Host) })
	return s
}
