package service

import (
	"context"
	"errors"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/mdlayher/packet"
	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

// reopenInterval is the time between two attempts to open the sockets again.
const reopenInterval = time.Second

// errClosed ends the tasks of a server.
var errClosed = errors.New("the service is closed")

// server answers the instances of one network.
type server struct {
	cfg       *Config
	log       hclog.Logger
	namespace string
	device    string
	network   atomic.Pointer[network]
	changed   chan struct{} // has an element after network was replaced

	stop  context.CancelFunc
	tasks sync.WaitGroup
}

// sockets are those of one network, in its namespace.
type sockets struct {
	frames net.PacketConn // receives what the filter requests accepts
	// unread is bound to the DHCPv4 port, so that the kernel does not refuse the requests that
	// frames receives.
	unread   net.PacketConn
	queries  net.PacketConn // DNS by UDP
	streams  *listener      // DNS by TCP
	metadata []*listener    // HTTP
}

func (s *sockets) close() {
	for _, c := range []net.PacketConn{s.frames, s.unread, s.queries} {
		if c != nil {
			_ = c.Close()
		}
	}
	for _, l := range append(s.metadata, s.streams) {
		if l != nil {
			_ = l.Close()
		}
	}
}

// startServer opens the sockets of a network, and answers until close.
func startServer(cfg *Config, namespace, device string, n *network) (*server, error) {
	open, err := openSockets(namespace, device)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	v := &server{cfg: cfg, log: cfg.Logger.With("network", n.ID), namespace: namespace, device: device,
		changed: make(chan struct{}, 1), stop: stop}
	v.logInvalidOptions(nil, n)
	v.network.Store(n)
	v.tasks.Go(func() { v.run(ctx, open) })
	return v, nil
}

func (v *server) close() {
	v.stop()
	v.tasks.Wait()
}

// replace changes what the server answers. Requests that wait in the sockets are not lost.
func (v *server) replace(n *network) {
	v.logInvalidOptions(v.network.Load(), n)
	v.network.Store(n)
	select {
	case v.changed <- struct{}{}:
	default:
	}
}

// logInvalidOptions reports the DHCP options of ports that cannot be sent, once for each change of
// a port.
func (v *server) logInvalidOptions(old, n *network) {
	for i := range n.Ports {
		p := &n.Ports[i]
		if old != nil && len(p.DHCPOptions) > 0 {
			if before := old.port(p.MAC); before != nil && reflect.DeepEqual(before.DHCPOptions, p.DHCPOptions) {
				continue
			}
		}
		for _, o := range p.DHCPOptions {
			if _, _, err := encodeOption(o); err != nil {
				v.log.Warn("DHCP option ignored", "port", p.ID, "err", err)
			}
		}
	}
}

// run answers requests. It opens the sockets again if they fail, which they do when another program
// deletes the device and the agent makes it again.
func (v *server) run(ctx context.Context, open *sockets) {
	for {
		failure := v.serve(ctx, open)
		for open = nil; open == nil; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(reopenInterval):
			}
			var err error
			if open, err = openSockets(v.namespace, v.device); err != nil {
				v.log.Debug("cannot open the sockets of network services", "err", err)
			}
		}
		v.log.Warn("sockets of network services opened again", "failure", failure)
	}
}

// serve answers requests until the context ends or a socket fails. It closes the sockets.
func (v *server) serve(ctx context.Context, s *sockets) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		<-ctx.Done()
		s.close()
		return errClosed
	})
	group.Go(func() error { return v.answerFrames(s.frames) })
	group.Go(func() error { return v.advertise(ctx, s.frames) })
	handler := v.dnsHandler(ctx)
	group.Go((&dns.Server{PacketConn: s.queries, Handler: handler}).ActivateAndServe)
	group.Go((&dns.Server{Listener: s.streams, Handler: handler}).ActivateAndServe)
	web := v.metadataServer()
	for _, l := range s.metadata {
		group.Go(func() error { return web.Serve(l) })
	}
	err := group.Wait()
	_ = web.Close()
	return err
}

// answerFrames answers DHCP requests and router solicitations.
func (v *server) answerFrames(c net.PacketConn) error {
	b := make([]byte, maxFrame)
	for {
		length, _, err := c.ReadFrom(b)
		if err != nil {
			return err
		}
		for _, reply := range v.network.Load().answer(b[:length]) {
			v.send(c, reply)
		}
	}
}

// send sends a frame. If that fails, the instance asks again.
func (v *server) send(c net.PacketConn, f *frame) {
	if _, err := c.WriteTo(f.bytes(), &packet.Addr{HardwareAddr: f.target}); err != nil {
		v.log.Debug("cannot answer an instance", "mac", f.target, "err", err)
	}
}

// advertise sends router advertisements to all instances on the host: from time to time, and when
// they change.
func (v *server) advertise(ctx context.Context, c net.PacketConn) error {
	var sent []advertisement
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		due := false
		select {
		case <-ctx.Done():
			return errClosed
		case <-v.changed:
		case <-timer.C:
			due = true
			timer.Reset(interval())
		}
		now := v.network.Load().advertisements()
		if !due && reflect.DeepEqual(now, sent) {
			continue
		}
		for _, a := range append(withdrawn(sent, now), now...) {
			if f := a.frame(allNodesMAC, allNodes); f != nil {
				v.send(c, f)
			}
		}
		sent = now
	}
}
