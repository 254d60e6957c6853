// Package program is the host's side of the runners in the guests of jobs. It hands out their programs, keeps the
// output of their commands, and turns their reports into the result of a check. Secrets stay in its memory.
package program

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Host is the part of client.Host that the service uses.
type Host interface {
	// RunnerToken returns "" for an instance without a runner.
	RunnerToken(id structs.InstanceID) (string, error)
	GuestProgram(ctx context.Context, id structs.InstanceID) (*guestdata.Program, error)
	SetGuestResult(ctx context.Context, id structs.InstanceID, code uint8) error
}

// Service serves the runners of a host. Safe for concurrent use.
type Service struct {
	host   Host
	dir    string
	logger hclog.Logger

	mu     sync.Mutex
	guests map[structs.InstanceID]*guest
}

// guest is what the host knows of one runner.
type guest struct {
	id     structs.InstanceID
	output output
	rate   *rate.Limiter // of the output's bytes

	mu      sync.Mutex // guards the rest
	program *guestdata.Program
	wanted  string        // the version that the slot's check names; "" before the first check, and in a run
	boot    uint64        // of that check
	status  *status       // nil until the runner has reported since the check began
	heard   time.Time     // when it last did, or when the check began
	probed  time.Time     // when the check last ran
	changed chan struct{} // closed when a check begins or the status changes
}

// New returns a service that keeps the output of commands below dir.
func New(host Host, dir string, logger hclog.Logger) *Service {
	return &Service{host: host, dir: dir, logger: logger, guests: map[structs.InstanceID]*guest{}}
}

func (s *Service) guest(id structs.InstanceID) *guest {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests[id] == nil {
		s.guests[id] = &guest{id: id, output: output{dir: filepath.Join(s.dir, filepath.Base(string(id)))},
			rate: rate.NewLimiter(maxPost, 4*maxPost), changed: make(chan struct{})}
	}
	return s.guests[id]
}

// Output returns what the host has of a command's output from an offset on.
func (s *Service) Output(id structs.InstanceID, offset int64) (*jobs.Output, error) {
	return s.guest(id).output.read(offset)
}

// Forget drops the program of an instance whose guest is made anew. Its output stays.
func (s *Service) Forget(id structs.InstanceID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.guests, id)
}

// Remove drops all that the host has of an instance.
func (s *Service) Remove(id structs.InstanceID) error {
	defer s.Forget(id)
	return os.RemoveAll(s.guest(id).output.dir)
}

// program returns that of a guest. It asks a server only if the slot's check names another.
func (s *Service) program(ctx context.Context, g *guest) (*guestdata.Program, error) {
	g.mu.Lock()
	p, wanted := g.program, g.wanted
	g.mu.Unlock()
	if p != nil && (wanted == "" || wanted == p.Version) {
		return p, nil
	}
	p, err := s.host.GuestProgram(ctx, g.id)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.program = p
	return p, nil
}
