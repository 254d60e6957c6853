package agent

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// policyPeriod is how often the agent checks the file for changes.
const policyPeriod = 2 * time.Second

// policyKeeper applies the policy file whenever it changes. An invalid file leaves the rules as
// they are.
type policyKeeper struct {
	live   *policy.Live
	logger hclog.Logger

	mu      sync.Mutex // never held while a file is read
	path    string
	lenient bool
	seen    os.FileInfo // the file when it was last read, nil without one
}

func newPolicyKeeper(path string, lenient bool, logger hclog.Logger) (*policyKeeper, error) {
	k := &policyKeeper{live: policy.NewLive(nil), logger: logger}
	return k, k.load(path, lenient)
}

// load applies the rules of a file, and watches that file from then on.
func (k *policyKeeper) load(path string, lenient bool) error {
	info := look(path)
	set, err := config.LoadPolicy(path, lenient)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lenient = lenient
	k.apply(set, path, info)
	return nil
}

// look returns the state of the file. Call it before reading the file, so that poll notices a
// change in the meantime.
func look(path string) os.FileInfo {
	if path == "" {
		return nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	return info
}

func (k *policyKeeper) apply(set *policy.Set, path string, info os.FileInfo) {
	k.live.Replace(set)
	k.path, k.seen = path, info
	for _, note := range set.Notes() {
		k.logger.Warn("policy file", "note", note)
	}
}

// poll reads the file again if it has changed. It logs an invalid or missing file once per change.
func (k *policyKeeper) poll() {
	k.mu.Lock()
	path, lenient, seen := k.path, k.lenient, k.seen
	k.mu.Unlock()
	info := look(path)
	if path == "" || same(info, seen) {
		return
	}
	set, err := config.LoadPolicy(path, lenient)
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.path != path || k.lenient != lenient || !same(k.seen, seen): // load was faster
	case err != nil:
		k.seen = info
		k.logger.Error("cannot load the changed policy file, keeping the old rules", "policy_file", path,
			"error", err)
	default:
		k.apply(set, path, info)
		k.logger.Info("policy file reloaded", "policy_file", path)
	}
}

// await returns the error of f, or that of ctx if ctx ends first. f reads files, which can take for
// ever on a network file system.
func await(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func same(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// run polls until ctx ends.
func (k *policyKeeper) run(ctx context.Context, period time.Duration) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			_ = await(ctx, func() error { k.poll(); return nil })
		case <-ctx.Done():
			return
		}
	}
}

// reloadPolicy reads the file even if its name is the same.
func (a *agent) reloadPolicy(ctx context.Context, next *config.Config) error {
	return await(ctx, func() error { return a.policy.load(next.Server.PolicyFile, next.Server.PolicyLenient) })
}
