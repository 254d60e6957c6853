package names

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/miekg/dns"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

const (
	// pushPause is the least time between two rounds, and the first one after a failure.
	pushPause = time.Second
	// maxPause is the longest time between two attempts.
	maxPause = 30 * time.Second
	// comparePeriod is the time after which a sink is read again, to repair what others have changed.
	comparePeriod = 5 * time.Minute
	// sinkTimeout limits each request to a sink.
	sinkTimeout = 10 * time.Second
)

// records has sorted addresses by name.
type records map[string][]netip.Addr

// Sink is a server that gets copies of records. Each copy carries a mark, by which any leader finds the
// cluster's records among the operator's.
type Sink interface {
	// open connects. The connection ends with the context.
	open(ctx context.Context, mark string) (connection, error)
	// carries reports whether the sink can store an address.
	carries(netip.Addr) bool
}

// connection reads and writes the records with one mark.
type connection interface {
	list(zone string) (records, error)
	// replace changes the addresses of a name. It returns errForeign if old is empty and the name is in use.
	replace(zone, name string, old, next []netip.Addr) error
	// finish follows the changes of a zone, which then has these records.
	finish(zone string, have records) error
}

var (
	errForeign = errors.New("the name has records that this cluster did not make")
	errRefused = errors.New("the server refused the change")
)

// Pusher keeps the names in some zones of a sink equal to the published records.
type Pusher struct {
	Name   string // of the sink, for errors
	Sink   Sink
	Zones  []string // in lower case, with final dots
	Logger hclog.Logger

	have    map[string]records // by zone; a zone is absent until it has been read
	foreign map[string]bool
}

// Run pushes each change until the context ends. Only the leader calls it.
func (p Pusher) Run(ctx context.Context, read func() state.Reader) {
	var compareAt time.Time
	loop := duty.Loop{Subject: p.Name, Pace: pushPause, Retry: pushPause, MaxRetry: maxPause}
	loop.Run(ctx, func(r *duty.Round) error {
		if !time.Now().Before(compareAt) {
			p.have, p.foreign, compareAt = nil, nil, time.Now().Add(comparePeriod)
		}
		r.After(time.Until(compareAt))
		return p.round(ctx, r.Watch(read()))
	})
}

// round makes the sink agree with a state. A zone or name that fails does not hold up the others.
func (p *Pusher) round(ctx context.Context, rd state.Reader) error {
	cluster := settings.GetClusterSettings(rd).ClusterID
	if cluster == "" {
		return nil
	}
	if backups.AwaitsTakeOver(rd) { // a copy for practice has the mark of the real cloud, and would remove its names
		return backups.ErrAwaitsTakeOver
	}
	if p.have == nil {
		p.have, p.foreign = map[string]records{}, map[string]bool{}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var c connection
	var errs []error
	for _, zone := range p.Zones {
		want := p.wanted(rd, zone)
		if have := p.have[zone]; have != nil && len(p.differing(have, want)) == 0 {
			continue
		}
		var err error
		if c == nil {
			if c, err = p.Sink.open(ctx, "kilonova="+cluster); err != nil {
				return err
			}
		}
		if err = p.push(ctx, c, zone, want); err != nil {
			delete(p.have, zone) // the sink may have made a change without confirming it
			errs = append(errs, fmt.Errorf("zone %s: %w", zone, err))
		}
	}
	return errors.Join(errs...)
}

// zoneOf returns the longest of the sink's zones that contains a name.
func (p *Pusher) zoneOf(name string) (longest string) {
	for _, zone := range p.Zones {
		if len(zone) > len(longest) && dns.IsSubDomain(zone, name) {
			longest = zone
		}
	}
	return longest
}

func (p *Pusher) wanted(rd state.Reader, zone string) records {
	want := records{}
	for v := range networks.PublishedBelow(rd, zone) {
		if _, done := want[v.Name]; !done && p.zoneOf(v.Name) == zone {
			want[v.Name] = slices.DeleteFunc(addressesOf(rd, v.Name), func(a netip.Addr) bool {
				return !p.Sink.carries(a)
			})
		}
	}
	return want
}

// differing returns the names to change.
func (p *Pusher) differing(have, want records) []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(have)), maps.Keys(want))
	all = slices.DeleteFunc(all, func(name string) bool {
		return p.foreign[name] || slices.Equal(have[name], want[name])
	})
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *Pusher) push(ctx context.Context, c connection, zone string, want records) (refused error) {
	have := p.have[zone]
	if have == nil {
		var err error
		if have, err = c.list(zone); err != nil {
			return err
		}
		maps.DeleteFunc(have, func(name string, _ []netip.Addr) bool { return p.zoneOf(name) != zone })
		for _, addresses := range have {
			slices.SortFunc(addresses, netip.Addr.Compare)
		}
		p.have[zone] = have
	}
	for _, name := range p.differing(have, want) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch err := c.replace(zone, name, have[name], want[name]); {
		case errors.Is(err, errForeign):
			p.foreign[name] = true
			p.Logger.Warn("name not pushed", "name", name, "error", err)
		case errors.Is(err, errRefused):
			refused = fmt.Errorf("%s: %w", name, err)
		case err != nil:
			return fmt.Errorf("%s: %w", name, err)
		case len(want[name]) == 0:
			delete(have, name)
		default:
			have[name] = want[name]
		}
	}
	return errors.Join(refused, c.finish(zone, have))
}
