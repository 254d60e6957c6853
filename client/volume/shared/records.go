package shared

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The names of records begin with one of these.
const (
	GenerationPrefix = "generation."
	ClaimPrefix      = "claim."
)

// Claim is the record of a daemon that may write to a volume.
type Claim struct {
	Name       string         `json:"-"`
	Host       structs.HostID `json:"host"`
	Generation uint64         `json:"generation"`
	Size       int64          `json:"size"` // that the daemon shows its guests, in bytes
}

// generation is the record of a layout.
type generation struct {
	Number uint64           `json:"number"`
	Hosts  []structs.HostID `json:"hosts"`
}

// records is what the storage knows about the users of a volume.
type records struct {
	newest      generation
	generations map[string]uint64 // by the name of the record
	claims      map[string]Claim
}

func (r *records) isVoid(c Claim) bool {
	return c.Generation < r.newest.Number && !slices.Contains(r.newest.Hosts, c.Host)
}

// hasVoid reports whether the claim with a name exists and is void.
func (r *records) hasVoid(name string) bool {
	c, ok := r.claims[name]
	return ok && r.isVoid(c)
}

// admits reports whether the claim with a name exists and is not void.
func (r *records) admits(name string) bool {
	c, ok := r.claims[name]
	return ok && c.Generation <= r.newest.Number && !r.isVoid(c)
}

// otherHosts returns the hosts, apart from one, that have a valid claim for which match is true.
func (r *records) otherHosts(own structs.HostID, match func(Claim) bool) []structs.HostID {
	var hosts []structs.HostID
	for _, c := range r.claims {
		if c.Host != own && !r.isVoid(c) && match(c) {
			hosts = append(hosts, c.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func anyClaim(Claim) bool { return true }

func (r *records) add(name, value string) error {
	if strings.HasPrefix(name, ClaimPrefix) {
		c := Claim{Name: name}
		err := json.Unmarshal([]byte(value), &c)
		r.claims[name] = c
		return err
	}
	var g generation
	err := json.Unmarshal([]byte(value), &g)
	if r.generations[name] = g.Number; g.Number > r.newest.Number {
		r.newest = g
	}
	return err
}

// IsRecord reports whether a name is that of a record.
func IsRecord(name string) bool {
	return strings.HasPrefix(name, GenerationPrefix) || strings.HasPrefix(name, ClaimPrefix)
}

func encode(record any) string {
	text, err := json.Marshal(record)
	if err != nil {
		panic(err) // records consist of strings and numbers
	}
	return string(text)
}

func (s *Store) records(ctx context.Context, id structs.VolumeID) (*records, error) {
	values, err := s.backend.Records(ctx, id)
	if err != nil {
		return nil, err
	}
	r := &records{generations: map[string]uint64{}, claims: map[string]Claim{}}
	for name, value := range values {
		if err := r.add(name, value); err != nil {
			return nil, fmt.Errorf("invalid record %s of volume %s: %w", name, id, err)
		}
	}
	return r, nil
}

func outdated(l *volumes.Layout, newest uint64) error {
	return structs.Errorf(structs.KindConflict, "generation %d of volume %s is outdated (want at least %d)",
		l.Generation, l.ID, newest)
}

// current returns the records of a volume, or KindConflict if they are newer than the layout.
func (s *Store) current(ctx context.Context, l *volumes.Layout) (*records, error) {
	r, err := s.records(ctx, l.ID)
	if err == nil && r.newest.Number > l.Generation {
		return nil, outdated(l, r.newest.Number)
	}
	return r, err
}

// advance makes the generation of a layout the newest in the storage, and returns the records as they
// are afterwards.
func (s *Store) advance(ctx context.Context, l *volumes.Layout) (*records, error) {
	r, err := s.current(ctx, l)
	if err != nil || r.newest.Number == l.Generation {
		return r, err
	}
	record := encode(generation{Number: l.Generation, Hosts: l.Hosts})
	if err := s.backend.AddRecord(ctx, l.ID, fmt.Sprint(GenerationPrefix, l.Generation), record); err != nil {
		return nil, err
	}
	if r, err = s.current(ctx, l); err != nil {
		return nil, err
	}
	for name, number := range r.generations {
		if number < l.Generation {
			err = errors.Join(err, s.backend.RemoveRecord(ctx, l.ID, name))
		}
	}
	return r, err
}

// Fence implements volume.Store.
func (s *Store) Fence(ctx context.Context, l *volumes.Layout) error {
	return s.call(ctx, l, func(ctx context.Context) error {
		_, err := s.fence(ctx, l)
		return err
	})
}

// fence advances the generation and ends all writers that it leaves out.
func (s *Store) fence(ctx context.Context, l *volumes.Layout) (*records, error) {
	r, err := s.advance(ctx, l)
	if err != nil {
		return nil, err
	}
	if replacer, ok := s.backend.(Replacer); ok {
		if err := replacer.CancelReplace(ctx, l); err != nil {
			return nil, err
		}
	}
	if c, _ := s.connection(l.ID); c != nil && r.hasVoid(c.Claim) {
		if err := s.endVoid(ctx, l.ID, c.Claim); err != nil {
			return nil, err
		}
		if r, err = s.current(ctx, l); err != nil {
			return nil, err
		}
	}
	return r, s.evict(ctx, l.ID, r, r.isVoid)
}

// endVoid ends this host's connection with a void claim, unless another call has replaced it meanwhile.
func (s *Store) endVoid(ctx context.Context, id structs.VolumeID, claim string) error {
	unlock, err := s.connecting.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := s.connection(id)
	if c == nil || c.Claim != claim {
		return err
	}
	return s.endConnection(ctx, id, c)
}

// evict ends the claims for which match is true, and removes them from r. One that cannot be ended
// does not spare the others.
func (s *Store) evict(ctx context.Context, id structs.VolumeID, r *records, match func(Claim) bool) error {
	var failures error
	for name, c := range r.claims {
		if !match(c) {
			continue
		}
		err := s.backend.Evict(ctx, id, c)
		if err == nil {
			err = s.backend.RemoveRecord(ctx, id, name)
		}
		if err == nil {
			delete(r.claims, name)
		}
		failures = errors.Join(failures, err)
	}
	return failures
}
