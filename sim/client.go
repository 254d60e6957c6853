package sim

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// clientMachine is the machine of a client. Like an agent with simulated_hosts, it can have several
// hosts, each with its own lease, runner and driver.
type clientMachine struct {
	machine
	hosts []*host
}

func newClient(w *world, number, hosts int) *clientMachine {
	c := &clientMachine{}
	c.machine = machine{w: w, name: fmt.Sprint("client-", number),
		addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(100 + number)}), boot: c.startClient}
	for i := range hosts {
		c.hosts = append(c.hosts, newHost(w, structs.HostID(fmt.Sprintf("host-%d%c", number, 'a'+i))))
	}
	return c
}

func (c *clientMachine) startClient(a *agent) error {
	cl := client.New(client.Config{RPC: a.rpc, Pool: a.pool, Servers: a.servers, Advertise: c.address(rpcPort),
		Images: noImages{}, Scratch: filepath.Join(c.w.Dir, c.name), ReconcileEvery: 30 * time.Second,
		Logger: a.logger}, nomadlike.NewUUID())
	if err := c.serve(a, gossip.Tags{Role: "client"}); err != nil {
		return err
	}
	a.closers = append(a.closers, func() { cl.Close(false) })
	for _, h := range c.hosts {
		session := cl.AddHost(client.HostConfig{ID: h.id, Name: string(h.id), Zone: "nova", DriverName: "fake",
			FakeChecks: c.w.Jobs, GuestDir: filepath.Join(c.w.Dir, string(h.id)+".guests")},
			func(*client.Host) driver.Driver { return plugin{h.driver, h.process, a.ctx, &c.w.guests, h.id} })
		if c.w.Jobs {
			open := func(cl volume.Cluster) (volume.Store, error) { return fake.New(h.id, cl), nil }
			if err := session.AddStore("fake", 2, open); err != nil {
				return err
			}
		}
		if err := forward(a.ctx, h.driver.Fingerprint, session.Fingerprint); err != nil {
			return err
		}
		if err := forward(a.ctx, h.driver.Events, session.Event); err != nil {
			return err
		}
	}
	cl.Start()
	return nil
}

// forward passes on a stream of a driver until ctx ends.
func forward[T any](ctx context.Context, open func(context.Context) (<-chan T, error), receive func(T)) error {
	stream, err := open(ctx)
	if err != nil {
		return err
	}
	go func() {
		for v := range stream {
			receive(v)
		}
	}()
	return nil
}

func (a *agent) servers() (addrs []string) {
	for _, m := range a.gossip.Servers() {
		addrs = append(addrs, m.Tags.RPCAddr)
	}
	return addrs
}

// noImages replaces the image cache, because the fake driver reads no images.
type noImages struct{}

func (noImages) Get(context.Context, *images.Image, []string) (*driver.Image, func(), error) {
	return nil, func() {}, nil
}

func (noImages) Restore(context.Context, string, *images.Image) error { return nil }
