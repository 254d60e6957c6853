package cluster

import (
	"testing"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// refuseCalls breaks the connections that others open to addr, but not those that its server opens.
func (n *faultNet) refuseCalls(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.deaf = addr
	for _, f := range n.flows {
		for c := range f.conns {
			if c.RemoteAddr().String() == addr {
				_ = c.Close()
			}
		}
	}
}

func TestLeaderThatAcceptsNoConnectionsYields(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	n := newFaultNet(t)
	c := newClusterWith(t, 3, options{memory: true, net: n})
	l := c.leader()
	n.refuseCalls(l.cfg.Advertise)
	c.leaderAmong(c.others(l))
}
