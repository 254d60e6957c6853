package ceph

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// keyPrefix sets the records apart from other metadata of an image.
	keyPrefix = "kilonova."

	// A client of another host may be cut off or suspended for any time, so it is blocked permanently.
	// A process that has ended, or that writes to a draft, is blocked only until its last packets are gone.
	permanently = 10 * 365 * 24 * time.Hour
	briefly     = time.Hour

	// leaveTimeout is how long a host may take to disconnect before its client is blocked. After a
	// migration it does so at once, and the blocklist would otherwise grow with each one.
	leaveTimeout = 2 * time.Second
	// startTimeout limits the start of a daemon and the search for its address. It is well below the
	// 30 s after which Ceph forgets a silent watcher, so the daemon is certain to be among the watchers.
	startTimeout = 20 * time.Second
)

// Records implements shared.Backend.
func (p *pool) Records(ctx context.Context, id structs.VolumeID) (map[string]string, error) {
	return p.records(ctx, string(id))
}

func (p *pool) records(ctx context.Context, image string) (map[string]string, error) {
	var metadata map[string]string
	err := p.query(ctx, &metadata, "rbd", "image-meta", "list", p.spec(image))
	records := map[string]string{}
	for key, value := range metadata {
		if name, ok := strings.CutPrefix(key, keyPrefix); ok && shared.IsRecord(name) {
			records[name] = value
		}
	}
	return records, err
}

// AddRecord implements shared.Backend.
func (p *pool) AddRecord(ctx context.Context, id structs.VolumeID, name, value string) error {
	return p.change(ctx, "rbd", "image-meta", "set", p.specOf(id, ""), keyPrefix+name, value)
}

// RemoveRecord implements shared.Backend.
func (p *pool) RemoveRecord(ctx context.Context, id structs.VolumeID, name string) error {
	return p.removeRecord(ctx, string(id), name)
}

func (p *pool) removeRecord(ctx context.Context, image, name string) error {
	return ignoreMissing(p.change(ctx, "rbd", "image-meta", "remove", p.spec(image), keyPrefix+name))
}

// watchers returns the addresses of the clients that have an image open.
func (p *pool) watchers(ctx context.Context, image string) ([]string, error) {
	var status struct{ Watchers []struct{ Address string } }
	err := p.query(ctx, &status, "rbd", "status", p.spec(image))
	var addresses []string
	for _, w := range status.Watchers {
		addresses = append(addresses, w.Address)
	}
	return addresses, err
}

// Claim implements shared.Backend.
func (p *pool) Claim(ctx context.Context, id structs.VolumeID, value string,
	start func(...*os.File) error) (string, error) {
	before, err := p.watchers(ctx, string(id))
	if err != nil {
		return "", err
	}
	search, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := start(); err != nil {
		return "", err
	}
	address, err := p.newWatcher(search, id, before)
	if err != nil {
		return "", err
	}
	name := shared.ClaimPrefix + address
	return name, p.AddRecord(ctx, id, name, value)
}

// newWatcher returns the address of a daemon that has just started. QEMU does not tell it, but it is
// among the watchers that are new. Others among them go away, or turn out to have a claim. If two hosts
// start a daemon at once, one gives up first because the limit is random, and its next attempt succeeds.
func (p *pool) newWatcher(ctx context.Context, id structs.VolumeID, before []string) (string, error) {
	var candidates []string
	limit := time.Second + rand.N(4*time.Second)
	found, err := shared.Await(ctx, limit, 100*time.Millisecond, func() (bool, error) {
		now, err := p.watchers(ctx, string(id))
		candidates = slices.DeleteFunc(now, func(a string) bool { return slices.Contains(before, a) })
		if err != nil || len(candidates) < 2 {
			return len(candidates) == 1, err
		}
		records, err := p.Records(ctx, id)
		candidates = slices.DeleteFunc(candidates, func(a string) bool { return records[shared.ClaimPrefix+a] != "" })
		return len(candidates) == 1, err
	})
	if err != nil {
		return "", err
	}
	if !found {
		return "", structs.Errorf(structs.KindUnavailable, "cannot tell this host's client of volume %s among %v",
			id, candidates)
	}
	return candidates[0], nil
}

// Evict implements shared.Backend.
func (p *pool) Evict(ctx context.Context, id structs.VolumeID, c shared.Claim) error {
	address := strings.TrimPrefix(c.Name, shared.ClaimPrefix)
	if c.Host == p.cfg.HostID {
		return p.blocklist(ctx, address, briefly)
	}
	left, err := shared.Await(ctx, leaveTimeout, leaveTimeout/4, func() (bool, error) {
		records, err := p.Records(ctx, id)
		return records[c.Name] == "", err
	})
	if left || err != nil {
		return err
	}
	p.cfg.Logger.Warn("blocklisting the Ceph client of a host", "volume_id", id, "host", c.Host, "address", address)
	return p.blocklist(ctx, address, permanently)
}

// blocklist makes the cluster refuse a client. An OSD learns of it at the latest with the first request
// of a client that has connected afterwards.
func (p *pool) blocklist(ctx context.Context, address string, d time.Duration) error {
	return p.change(ctx, "ceph", "osd", "blocklist", "add", address, strconv.Itoa(int(d.Seconds())))
}
