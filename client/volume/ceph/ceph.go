// Package ceph is the volume store for a pool of a Ceph cluster. It uses the programs rbd and ceph and
// QEMU's rbd driver, and needs no rights beyond Ceph's profile "rbd" for the pool.
//
// A volume is an RBD image with the volume's id as its name, and a snapshot is an RBD snapshot. Clones
// are full copies. The records of package shared are in the image's metadata, where a claim is named
// after the address of its daemon. Fencing puts that address on the cluster's blocklist.
//
// Images do not have the feature exclusive-lock, because several hosts may write at once.
package ceph

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/volume/program"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	gib = 1 << 30

	pollInterval = 5 * time.Second
	// infoLifetime is how long the space of the pool is remembered, because asking starts Python twice.
	infoLifetime = 10 * time.Second
)

// Config configures a store.
type Config struct {
	Pool string
	// User is the cephx user, without "client.". The default is admin.
	User string
	// ConfigFile and Keyring are paths. If one is "", Ceph looks in its usual places.
	ConfigFile, Keyring string

	// RunDir is described at shared.Config.
	RunDir string
	HostID structs.HostID
	Logger hclog.Logger
}

// New returns a store, which the caller must close. It does not contact the cluster.
func New(cfg Config) (*shared.Store, error) {
	return newStore(cfg, pollInterval, func() error { return nil })
}

func newStore(cfg Config, poll time.Duration, step func() error) (*shared.Store, error) {
	if cfg.Pool == "" || strings.ContainsAny(cfg.Pool, "/@") || strings.HasPrefix(cfg.Pool, "-") {
		return nil, structs.Errorf(structs.KindInvalid, `invalid pool %q (want a name such as "volumes")`, cfg.Pool)
	}
	if strings.HasPrefix(cfg.User, "client.") {
		return nil, structs.Errorf(structs.KindInvalid, `invalid user %q (want a name without "client.")`, cfg.User)
	}
	for _, path := range []*string{&cfg.ConfigFile, &cfg.Keyring} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil { // daemons have another working directory
			return nil, err
		}
	}
	cfg.User = cmp.Or(cfg.User, "admin")
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return shared.New(&pool{cfg: cfg, step: step},
		shared.Config{RunDir: cfg.RunDir, HostID: cfg.HostID, Logger: cfg.Logger, PollInterval: poll, Step: step})
}

// pool implements shared.Backend.
type pool struct {
	cfg  Config
	step func() error // called before each change
	last atomic.Pointer[answer]
}

type answer struct {
	info *volumes.StoreInfo
	at   time.Time
}

// Identify implements shared.Backend. Each call of the store needs the id, so it is that of the last
// Info, which the agent calls once a minute.
func (p *pool) Identify(ctx context.Context) (string, error) {
	if last := p.last.Load(); last != nil {
		return last.info.Shared, nil
	}
	info, err := p.Info(ctx)
	if err != nil {
		return "", err
	}
	return info.Shared, nil
}

// Info implements shared.Backend.
func (p *pool) Info(ctx context.Context) (*volumes.StoreInfo, error) {
	if last := p.last.Load(); last != nil && time.Since(last.at) < infoLifetime {
		return last.info, nil
	}
	info, err := p.askCluster(ctx)
	if err == nil {
		p.last.Store(&answer{info: info, at: time.Now()})
	}
	return info, err
}

// usage is a pool in the output of "ceph df detail".
type usage struct {
	Name  string
	ID    int64
	Stats struct {
		Stored    int64
		Available int64 `json:"max_avail"`
		Quota     int64 `json:"quota_bytes"`
	}
}

func (u usage) free() int64 {
	if u.Stats.Quota > 0 {
		return min(u.Stats.Available, max(u.Stats.Quota-u.Stats.Stored, 0))
	}
	return u.Stats.Available
}

func (p *pool) askCluster(ctx context.Context) (*volumes.StoreInfo, error) {
	if err := cmp.Or(program.Need("ceph", "ceph-common"), program.Need("rbd", "ceph-common")); err != nil {
		return nil, err
	}
	var cluster struct{ FSID string }
	if err := p.query(ctx, &cluster, "ceph", "fsid"); err != nil {
		return nil, err
	}
	var df struct{ Pools []usage }
	if err := p.query(ctx, &df, "ceph", "df", "detail"); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(df.Pools, func(u usage) bool { return u.Name == p.cfg.Pool })
	if i < 0 {
		return nil, structs.Errorf(structs.KindUnavailable, "the Ceph cluster %s reports no pool %q", cluster.FSID,
			p.cfg.Pool)
	}
	// The monitors also answer while no OSD does.
	if _, err := p.size(ctx, p.spec("kilonova.probe")); ignoreMissing(err) != nil {
		return nil, err
	}
	u := df.Pools[i]
	id := fmt.Sprintf("%s/%d", cluster.FSID, u.ID)
	return &volumes.StoreInfo{Kind: "ceph", Shared: id, TotalGiB: (u.Stats.Stored + u.free()) / gib,
		FreeGiB: u.free() / gib}, nil
}
