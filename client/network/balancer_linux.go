package network

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/network/haproxy"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// balancerInterval is the time between two looks at a balancer's process.
const balancerInterval = 2 * time.Second

// balancer keeps the HAProxy of a load balancer running with the newest configuration.
type balancer struct {
	process haproxy.Process
	log     hclog.Logger
	changed func(*networks.BalancerReport)
	wake    chan struct{}
	stop    func() // waits for the end of run; the process goes on

	mu     sync.Mutex
	want   *networks.HostBalancer
	report *networks.BalancerReport
	// earlier has the traffic with earlier configurations, because HAProxy counts anew after a reload.
	earlier map[string]networks.ListenerStats
}

func (d *dataplane) haproxyIn(namespace string) haproxy.Process {
	return haproxy.Process{Dir: filepath.Join(d.cfg.NamespaceDir+".haproxy", namespace),
		Namespace: d.namespacePath(namespace)}
}

// runBalancers passes the balancers of a plan to their processes. A new one is connected only after its first start,
// because the kernel would refuse the clients that come before, instead of letting them repeat their packets.
func (d *dataplane) runBalancers(p *plan, failed failures) {
	for i := range p.namespaces {
		n := &p.namespaces[i]
		if n.balancer == nil || failed[n.name] != nil {
			continue
		}
		if b := d.balancers[n.name]; b != nil {
			b.update(n.balancer)
		} else {
			d.balancers[n.name] = d.startBalancer(n)
		}
		failed.add(n.name, d.host.LinkSetUp(d.devices[n.links[0].device]))
	}
}

func (d *dataplane) startBalancer(n *namespace) *balancer {
	port := structs.PortID(strings.TrimPrefix(n.name, balancerNamespace))
	b := &balancer{process: d.haproxyIn(n.name), log: d.log.With("port_id", port), want: n.balancer,
		wake: make(chan struct{}, 1), earlier: map[string]networks.ListenerStats{},
		changed: func(r *networks.BalancerReport) { d.balancerChanged(port, r) }}
	ctx, cancel := context.WithCancel(context.Background())
	b.step(ctx)
	var running sync.WaitGroup
	running.Go(func() { b.run(ctx) })
	b.stop = func() {
		cancel()
		running.Wait()
	}
	return b
}

// removeBalancer ends the process in a namespace, if there is one.
func (d *dataplane) removeBalancer(namespace string) error {
	if !strings.HasPrefix(namespace, balancerNamespace) {
		return nil
	}
	if b := d.balancers[namespace]; b != nil {
		b.stop()
		delete(d.balancers, namespace)
	}
	return new(d.haproxyIn(namespace)).Remove()
}

// balancerReport returns the last report about the balancer of a port, or nil.
func (d *dataplane) balancerReport(port structs.PortID) *networks.BalancerReport {
	b := d.balancers[balancerNamespace+string(port)]
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.report
}

// balancerTraffic returns a function that counts the traffic of a port's balancer, or nil. That function may be called
// while a change is applied.
func (d *dataplane) balancerTraffic(port structs.PortID) func() (map[string]networks.ListenerStats, error) {
	if b := d.balancers[balancerNamespace+string(port)]; b != nil {
		return b.traffic
	}
	return nil
}

func (b *balancer) update(want *networks.HostBalancer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.want == want {
		return
	}
	b.want = want
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (b *balancer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		case <-time.After(balancerInterval):
		}
		b.step(ctx)
	}
}

// step starts or reloads the process if necessary, and reports what has changed.
func (b *balancer) step(ctx context.Context) {
	b.mu.Lock()
	want, old := b.want, b.report
	b.mu.Unlock()
	status, replaced, err := b.process.Apply(ctx, want)
	if ctx.Err() != nil {
		return
	}
	report := &networks.BalancerReport{Revision: want.Revision}
	if err != nil {
		report.Failure = err.Error()
	} else {
		report.Down = downMembers(status, old)
	}
	b.mu.Lock()
	if err == nil && replaced != nil {
		b.carry(replaced, status)
	}
	same := report.Equal(old)
	if !same {
		b.report = report
	}
	b.mu.Unlock()
	if same {
		return
	}
	if err != nil {
		b.log.Error("load balancer does not run, retrying", "err", err)
	}
	b.changed(report)
}

// downMembers returns the members that fail their checks. One whose first check after a reload has not ended keeps
// what the last report says, which may be nil.
func downMembers(s *haproxy.Status, last *networks.BalancerReport) (down []string) {
	for id, up := range s.Members { // order-free: sorted below
		if !up {
			down = append(down, id)
		}
	}
	for i := 0; last != nil && i < len(last.Down); i++ {
		if slices.Contains(s.Unchecked, last.Down[i]) {
			down = append(down, last.Down[i])
		}
	}
	slices.Sort(down)
	return slices.Compact(down)
}

// carry keeps the traffic of a replaced process for the listeners that the present one has.
func (b *balancer) carry(replaced, present *haproxy.Status) {
	kept := map[string]networks.ListenerStats{}
	for id := range present.Listeners { // order-free
		sum := b.earlier[id].Plus(replaced.Listeners[id])
		sum.Active = 0
		kept[id] = sum
	}
	b.earlier = kept
}

func (b *balancer) traffic() (map[string]networks.ListenerStats, error) {
	status, err := b.process.Status()
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	all := maps.Clone(status.Listeners)
	for id, present := range all { // order-free
		all[id] = present.Plus(b.earlier[id])
	}
	return all, nil
}
