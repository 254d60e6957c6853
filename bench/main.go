// Command bench measures rates, latencies, processor time and memory of a development agent with the fake
// driver. See website/docs/benchmarks.md.
//
// It starts the agent's binary itself (-bin), creates -n instances with a port and a volume each from
// -c concurrent clients, waits until all are ACTIVE, lists them, and deletes them. It also prints the
// machine, because the results depend on it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// maxClients stays below the 256 connections that an agent allows from one address. At that limit it
// closes idle ones, and a client may just be sending on one of these.
const maxClients = 200

// options are the flags.
type options struct {
	setup
	base                         setup
	n, clients, perProject, rate int
	rounds                       int
	port, volume                 bool
	volumeRequests, restart      bool
	jobs                         bool
	idle                         time.Duration
	profiles                     string
}

func parseOptions() (o options) {
	flag.StringVar(&o.bin, "bin", "bin/kilonova", "`PATH` of the agent")
	flag.IntVar(&o.hosts, "hosts", 4, "number of simulated hosts")
	flag.BoolVar(&o.remote, "remote", false, "run the hosts in a process of their own, with kilonova operator simulate")
	flag.BoolVar(&o.peers, "peers", false, "with -remote, send hosts the ports of other hosts, as real ones need")
	flag.BoolVar(&o.wal, "wal", false, "keep the Raft log in raft-wal instead of BoltDB")
	flag.IntVar(&o.n, "n", 5000, "number of instances")
	flag.IntVar(&o.clients, "c", 32, "number of concurrent clients")
	flag.IntVar(&o.perProject, "per-project", 200, "number of instances in each project and its network")
	flag.IntVar(&o.rate, "rate", 0, "creates per second; 0 is as many as possible")
	flag.BoolVar(&o.port, "port", true, "give each instance a port")
	flag.BoolVar(&o.volume, "volume", true, "give each instance a volume")
	flag.IntVar(&o.rounds, "rounds", 1, "number of rounds")
	flag.BoolVar(&o.restart, "restart", false, "kill and restart the agent after the creates, and delete nothing")
	flag.DurationVar(&o.idle, "idle", 0, "time for which to watch the memory after the last round")
	flag.BoolVar(&o.volumeRequests, "volumes", false,
		"measure volumes: create, attach, detach and delete one for each instance")
	flag.BoolVar(&o.jobs, "jobs", false,
		"compare a job of -n instances with their creates, its plan and a job of ten times as many")
	flag.StringVar(&o.profiles, "profiles", "", "save profiles of the agent in `DIR`")
	flag.StringVar(&o.base.bin, "base-bin", "", "compare the cost of a create with that of the agent at this `PATH`")
	flag.IntVar(&o.base.hosts, "base-hosts", 0, "compare the cost of a create with that at this number of hosts")
	flag.Parse()
	return o
}

func main() {
	o := parseOptions()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // an exit at a closed output would leave the agent running
	var err error
	switch {
	case min(o.hosts, o.n, o.clients, o.perProject, o.rounds) < 1:
		err = errors.New("-hosts, -n, -c, -per-project and -rounds must be at least 1")
	case o.clients > maxClients:
		err = fmt.Errorf("-c must be at most %d, because the agent limits the connections of one address", maxClients)
	case o.peers && !o.remote:
		err = errors.New("-peers needs -remote")
	case o.jobs:
		err = compareJobs(ctx, o)
	case o.base == setup{}:
		err = run(ctx, o)
	default:
		o.base = setup{cmp.Or(o.base.bin, o.bin), cmp.Or(o.base.hosts, o.hosts), o.remote, o.peers, o.wal}
		err = compare(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// prepare starts an agent with its hosts and projects. After a success the caller must stop the agent.
func prepare(ctx context.Context, o options, out io.Writer) (*agent, *load, error) {
	a, err := startAgent(ctx, o.setup)
	if err != nil {
		return nil, nil, err
	}
	l := &load{options: o, url: a.url, out: out, timeout: 5 * time.Minute,
		http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: o.clients + 4,
			MaxConnsPerHost: o.clients + 4}}}
	if err = l.login(ctx); err == nil {
		err = l.addTenants(ctx)
	}
	if err != nil {
		a.stop()
	}
	return a, l, err
}

func run(ctx context.Context, o options) error {
	describeMachine(os.Stdout)
	fmt.Printf("%s; %d instances, %d concurrent clients\n", o.setup, o.n, o.clients)
	start := time.Now()
	a, l, err := prepare(ctx, o, os.Stdout)
	if err != nil {
		return err
	}
	defer a.stop()
	fmt.Printf("agent, hosts and %d projects ready after %v\n", len(l.tenants),
		time.Since(start).Round(time.Millisecond))
	if o.volumeRequests {
		return a.checked(l.volumeRound(ctx, a))
	}
	for round := range o.rounds {
		if o.rounds > 1 {
			fmt.Printf("\nround %d\n", round+1)
		}
		if err := a.checked(l.round(ctx, a)); err != nil {
			return err
		}
	}
	return a.checked(l.watchIdle(ctx, a, o.idle))
}

func (l *load) round(ctx context.Context, a *agent) error {
	heap, err := l.liveHeap(ctx)
	if err != nil {
		return err
	}
	profiled := make(chan error, 1)
	if l.profiles != "" {
		go func() { profiled <- l.profile(ctx, "cpu", fmt.Sprint("?seconds=", min(1+l.n/1000, 999))) }()
	} else {
		close(profiled)
	}
	c, err := l.create(ctx, a)
	if err != nil {
		return err
	}
	if err := cmp.Or(<-profiled, l.reportMemory(ctx, a, heap), l.lists(ctx, l.n)); err != nil {
		return err
	}
	if l.restart {
		return l.measureRestart(ctx, a, c.ids[l.n-1], heap)
	}
	return l.delete(ctx, a, c.ids)
}

// measureRestart kills the agent, and prints how long the next one needs until it shows an instance. When
// the agent is at rest and has dropped its events, it measures the memory and the lists again.
func (l *load) measureRestart(ctx context.Context, a *agent, id string, emptyHeap float64) error {
	a.server.kill()
	start := time.Now()
	if err := a.startServer(ctx); err != nil {
		return err
	}
	l.http.CloseIdleConnections()
	if _, err := l.do(ctx, "GET", "/compute/v2.1/servers/"+id, nil, nil, http.StatusOK); err != nil {
		return err
	}
	l.printf("restart after kill -9: %v\n", time.Since(start).Round(time.Millisecond))
	if err := a.checked(l.awaitRest(ctx, a, start)); err != nil {
		return err
	}
	return cmp.Or(l.reportMemory(ctx, a, emptyHeap), l.lists(ctx, l.n))
}
