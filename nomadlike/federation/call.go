package federation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// reachTimeout is the time after which a region whose servers are silent counts as down.
	reachTimeout = 4 * time.Second
	// nextServer is the head start of each server before the next one is asked, too.
	nextServer = 400 * time.Millisecond
)

// Handle registers a method for other regions. from is the caller's.
func Handle[Req, Resp any](f *Federation, method string,
	h func(ctx context.Context, from string, req *Req) (*Resp, error)) {
	rpc.Handle(f.server, method, rpc.ServerOnly, func(ctx context.Context, req *Req) (*Resp, error) {
		return h(ctx, rpc.CallerRegion(ctx), req)
	})
}

// HandleConn registers a method whose calls are streams of bytes.
func (f *Federation) HandleConn(method string, h func(ctx context.Context, conn net.Conn)) {
	rpc.HandleConn(f.server, method, h)
}

// Server is a server of another region that has just answered.
type Server struct {
	f            *Federation
	region, addr string
}

// Reach finds a server of a region that has a leader. It changes nothing there. A region that is down is
// KindUnavailable, after at most reachTimeout.
func (f *Federation) Reach(ctx context.Context, region string) (Server, error) {
	s, err := f.status(ctx, region)
	if err != nil {
		return Server{}, err
	}
	return Server{f, region, s.addr}, nil
}

// Call calls a method once. After KindUnavailable or KindTimeout it may or may not have been executed.
func Call[Resp any](ctx context.Context, s Server, method string, req any) (*Resp, error) {
	return rpc.Call[Resp](s.verified(ctx), s.f.pool, s.addr, method, req)
}

// Open calls a method of HandleConn. The caller must end ctx, which closes the connection.
func (s Server) Open(ctx context.Context, method string) (net.Conn, error) {
	return s.f.pool.OpenConn(s.verified(ctx), s.addr, method)
}

// verified keeps a call from a server of a third region that has taken over the address.
func (s Server) verified(ctx context.Context) context.Context {
	return rpc.VerifyCallee(ctx, func(callee rpc.Identity) error {
		if s.f.cfg.TLS != nil && callee.Region != s.region {
			return structs.Errorf(structs.KindUnavailable, "it is a server of region %s", callee.Region)
		}
		return nil
	})
}

// addresses returns those of a region's servers, the most promising first.
func (f *Federation) addresses(r *regions.Region) (all []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	f.mu.Lock()
	add(f.answered[r.Name])
	f.mu.Unlock()
	for _, s := range append(f.aliveIn(r.Name), r.Servers...) {
		add(s.RPC)
	}
	return all
}

// status asks the servers of a region in turn, without waiting for the silent ones, and returns the first answer.
func (f *Federation) status(ctx context.Context, region string) (*status, error) {
	r, err := regions.Find(f.core.Stale(), region)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	type answer struct {
		status *status
		err    error
	}
	addrs, err := f.addresses(r), errors.New("its record has no server")
	answers := make(chan answer, len(addrs))
	for asked, failed := 0, 0; failed < len(addrs); {
		var next <-chan time.Time
		if asked < len(addrs) {
			go func(addr string) {
				s, err := Call[status](ctx, Server{f, region, addr}, "Region.Status", &statusRequest{region})
				if err == nil {
					s.addr = addr
				}
				answers <- answer{s, err}
			}(addrs[asked])
			asked, next = asked+1, time.After(nextServer)
		}
		select {
		case a := <-answers:
			if a.err == nil {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.answered[region] = a.status.addr
				return a.status, nil
			}
			if failed++; failed > 1 { // the last may be that of an outdated address
				a.err = fmt.Errorf("%w; %w", err, a.err)
			}
			err = a.err
		case <-next:
		}
	}
	return nil, &DownError{region, err}
}

// DownError says that no server of a region has answered. Its kind is KindUnavailable.
type DownError struct {
	Region string
	Cause  error // for operators: it has addresses
}

func (e *DownError) Error() string { return e.Unwrap().Error() }

// Unwrap returns an error with the kind.
func (e *DownError) Unwrap() error {
	return structs.Errorf(structs.KindUnavailable, "region %s does not answer", e.Region)
}
