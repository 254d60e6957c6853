package libvirt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

const (
	// agentTimeout limits the wait for an answer of a guest agent. libvirt's default is no limit, and
	// the guest's owner controls the agent.
	agentTimeout = 20 * time.Second
	// agentProbeTimeout limits the wait for the answer to ProbeGuestAgent.
	agentProbeTimeout = 3 * time.Second
	// injectEvery is how often the driver looks for the agents of new guests.
	injectEvery = time.Second
	// injectWithin is how long after its first start a guest can get its credentials. Later they
	// could replace a password that the user has set.
	injectWithin = 15 * time.Minute
	// injectTries limits the attempts with an agent that is connected.
	injectTries = 5
)

// SetAdminPassword sets a password through the QEMU guest agent. Errors: ErrInvalid for an empty
// password, ErrConflict if the guest or its agent does not run, ErrUnavailable.
func (d *Driver) SetAdminPassword(ctx context.Context, req *driver.PasswordRequest) error {
	if req.Password == "" {
		return invalid("instance %s: the password is empty", req.InstanceID)
	}
	return d.act(ctx, req.InstanceRef, "password", func(h *host, g *guest, p power) error {
		if !p.on() {
			return notRunning(g, p)
		}
		if !g.hasAgent {
			return noAgent(g)
		}
		// An agent that hangs would execute the change later, after it has been reported as failed.
		if err := h.askAgent(ctx, g, "reach the guest agent of", func(s *session) error {
			_, _, err := s.DomainGetTime(g.domain, 0)
			return err
		}); err != nil {
			return err
		}
		if err := h.setPassword(ctx, g, cmp.Or(req.User, g.admin()), req.Password); err != nil {
			return err
		}
		c, err := h.credentials.load(g.id)
		if err == nil {
			c.Password = "" // the first password must not replace this one
			err = h.credentials.store(g.id, c)
		}
		return fileError(describe("remove the first password of", g.id), err)
	})
}

// ProbeGuestAgent implements driver.GuestAgentProber.
func (d *Driver) ProbeGuestAgent(ctx context.Context, instanceID string) (*driver.GuestAgent, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	g, err := h.mustFind(ctx, instanceID)
	if err != nil {
		return nil, err
	}
	if !g.hasAgent {
		return &driver.GuestAgent{}, nil
	}
	var info struct{ Version string }
	if h.agentCommand(ctx, g, agentProbeTimeout, "guest-info", struct{}{}, &info) != nil {
		return &driver.GuestAgent{}, ctx.Err()
	}
	return &driver.GuestAgent{Answers: true, Version: agentVersion.FindString(info.Version)}, nil
}

// agentCommand sends the agent a command for which libvirt has no call, and decodes its result.
func (h *host) agentCommand(ctx context.Context, g *guest, timeout time.Duration, name string, args, result any) error {
	command, err := json.Marshal(map[string]any{"execute": name, "arguments": args})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+time.Second) // other calls may be ahead
	defer cancel()
	answer, err := call(ctx, h.agents, describe("ask the guest agent of", g.id),
		func(s *session) (golibvirt.OptString, error) {
			return s.QEMUDomainAgentCommand(g.domain, string(command), int32(timeout/time.Second), 0)
		})
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(strings.Join(answer, "")), &struct{ Return any }{result})
}

// agentVersion finds a harmless version in text that the guest's owner controls.
var agentVersion = regexp.MustCompile(`^[\w.+~-]{1,64}`)

// adminOf returns the administrator's account in an image, by Nova's properties. "" is root.
func adminOf(properties map[string]string) string {
	if isWindows(properties) {
		return cmp.Or(properties["os_admin_user"], "Administrator")
	}
	return properties["os_admin_user"]
}

func isWindows(properties map[string]string) bool {
	return strings.EqualFold(properties["os_type"], "windows")
}

func (g *guest) admin() string { return cmp.Or(g.meta.Admin, "root") }

// askAgent makes a call that libvirt passes on to the guest's agent.
func (h *host) askAgent(ctx context.Context, g *guest, what string, f func(*session) error) error {
	return do(ctx, h.agents, describe(what, g.id), func(s *session) error {
		if _, err := s.DomainAgentSetResponseTimeout(g.domain, int32(agentTimeout/time.Second), 0); err != nil {
			return err
		}
		return f(s)
	})
}

func (h *host) setPassword(ctx context.Context, g *guest, user, password string) error {
	return h.askAgent(ctx, g, "set the password in", func(s *session) error {
		return s.DomainSetUserPassword(g.domain, golibvirt.OptString{user}, golibvirt.OptString{password}, 0)
	})
}

func (h *host) addKeys(ctx context.Context, g *guest, keys []string) error {
	return h.askAgent(ctx, g, "add the keys to", func(s *session) error {
		return s.DomainAuthorizedSshKeysSet(g.domain, g.admin(), keys,
			uint32(golibvirt.DomainAuthorizedSSHKeysSetAppend))
	})
}

// Quiesce freezes the guest's file systems through its agent. Errors: ErrConflict if the guest or its
// agent does not run.
func (d *Driver) Quiesce(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "quiesce", func(h *host, g *guest, _ power) error { return h.freeze(ctx, g) })
}

// Unquiesce thaws the guest's file systems.
func (d *Driver) Unquiesce(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "unquiesce", func(h *host, g *guest, _ power) error { return h.thaw(ctx, g) })
}

// freeze thaws first: an agent refuses to freeze twice, and a driver may have died in between.
func (h *host) freeze(ctx context.Context, g *guest) error {
	if err := h.thaw(ctx, g); err != nil {
		return err
	}
	return h.askAgent(ctx, g, "freeze the file systems of", func(s *session) error {
		_, err := s.DomainFsfreeze(g.domain, nil, 0)
		return err
	})
}

func (h *host) thaw(ctx context.Context, g *guest) error {
	if !g.hasAgent {
		return noAgent(g)
	}
	return h.askAgent(ctx, g, "thaw the file systems of", func(s *session) error {
		_, err := s.DomainFsthaw(g.domain, nil, 0)
		return err
	})
}

func noAgent(g *guest) error {
	return conflict("instance %s runs no QEMU guest agent; install and start qemu-guest-agent in it", g.id)
}

// setClock sets the clock of a guest that has stood still, if it has an agent. It does not wait,
// because the guest's owner controls the agent.
func (h *host) setClock(id string) {
	h.background(func() {
		g, err := h.find(h.ctx, id)
		if err != nil || g == nil || !g.hasAgent {
			return
		}
		if err := h.askAgent(h.ctx, g, "set the clock of", func(s *session) error {
			now := time.Now()
			return s.DomainSetTime(g.domain, now.Unix(), uint32(now.Nanosecond()), 0)
		}); err != nil {
			h.log.Debug("clock not set", "instance_id", id, "error", err)
		}
	})
}

// credentials are what a new guest has yet to get through its agent.
type credentials struct {
	Password string        `json:"password,omitempty"`
	Keys     []string      `json:"keys,omitempty"`
	Files    []driver.File `json:"files,omitempty"`
	Tries    int           `json:"tries,omitempty"`
}

// credentialsOf returns none unless the image asks for them: many images have an agent, but lock
// the account root on purpose. A spec without a password is for a disk that has been in use.
func credentialsOf(spec *driver.InstanceSpec) (c credentials) {
	if spec.AdminPassword == "" || !announcesAgent(spec) {
		return c
	}
	return credentials{Password: spec.AdminPassword, Keys: sshKeys(spec)}
}

func announcesAgent(spec *driver.InstanceSpec) bool {
	properties := spec.ImageProperties // of a root volume
	if spec.Image != nil {
		properties = spec.Image.Properties
	}
	wanted := strings.ToLower(properties["hw_qemu_guest_agent"])
	return slices.Contains([]string{"1", "t", "true", "on", "y", "yes"}, wanted)
}

func sshKeys(spec *driver.InstanceSpec) (keys []string) {
	for _, key := range spec.PublicKeys {
		if key = strings.TrimSpace(key); !strings.Contains(key, "\n") { // certificates have several lines
			keys = append(keys, key)
		}
	}
	return keys
}

// credentialFiles has the credentials of each guest that waits for some, so that they outlive the
// driver.
type credentialFiles records

func (d credentialFiles) load(id string) (c credentials, err error) {
	raw, err := records(d).read(id)
	if errors.Is(err, os.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &c)
	}
	return c, err
}

// store removes the file if there is nothing left to try.
func (d credentialFiles) store(id string, c credentials) error {
	if c.Password == "" && len(c.Keys)+len(c.Files) == 0 || c.Tries >= injectTries {
		return d.remove(id)
	}
	raw, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return records(d).write(id, raw)
}

func (d credentialFiles) remove(id string) error { return records(d).remove(id) }

// injectCredentials gives new guests their credentials when their agents have started. It runs in
// the background, so that no build depends on an agent.
func (h *host) injectCredentials(locks *fencing.Locks) {
	var busy sync.Map // by instance: a slow agent must not delay other guests
	for wait.Sleep(h.ctx, injectEvery) {
		files, _ := os.ReadDir(string(h.credentials)) // missing until a guest needs it
		for _, file := range files {
			id := file.Name()
			if !isInstanceID(id) {
				continue
			}
			if _, running := busy.LoadOrStore(id, true); running {
				continue
			}
			h.wait.Go(func() {
				defer busy.Delete(id)
				if err := h.inject(h.ctx, locks, id); err != nil {
					h.log.Debug("cannot look for the guest agent", "instance_id", id, "error", err)
				}
			})
		}
	}
}

// inject makes one attempt if the guest's agent is connected.
func (h *host) inject(ctx context.Context, locks *fencing.Locks, id string) error {
	unlock, err := locks.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	started := newFolder(h.cfg.InstancesDir, id).startedAt()
	if started.IsZero() {
		return nil
	}
	if time.Since(started) > injectWithin {
		h.log.Info("no guest agent started, nothing injected", "instance_id", id)
		return h.credentials.remove(id)
	}
	g, err := h.find(ctx, id)
	if err != nil || g == nil || !g.hasAgent {
		return err
	}
	c, err := h.credentials.load(id)
	if err != nil {
		return err
	}
	c.Tries++
	// Operations on the instance wait for the lock, and slow agents of other guests can fill the queue.
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	if err := h.send(ctx, g, &c); err != nil {
		h.log.Warn("guest agent failed", "instance_id", id, "attempt", c.Tries, "error", err)
	}
	return h.credentials.store(id, c)
}

// send removes from c what the agent accepts. Old agents can set a password but no keys.
func (h *host) send(ctx context.Context, g *guest, c *credentials) error {
	var passwordErr, keysErr error
	if c.Password != "" {
		if passwordErr = h.setPassword(ctx, g, g.admin(), c.Password); passwordErr == nil {
			c.Password = ""
		}
	}
	if len(c.Keys) > 0 {
		if keysErr = h.addKeys(ctx, g, c.Keys); keysErr == nil {
			c.Keys = nil
		}
	}
	return errors.Join(passwordErr, keysErr, h.sendFiles(ctx, g, c))
}
