package compute

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

var (
	errNotSupported = structs.Errorf(structs.KindNotSupported, "The requested functionality is not supported.")
	errNoToken      = notFound("Token not found")
)

// ConsoleOutput returns the last lines of an instance's serial console, but not more than
// Options.ConsoleLineLimit. A negative number is all lines.
func (s *Service) ConsoleOutput(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	lines int) ([]byte, error) {
	_, ins, err := s.Instance(ctx, caller, RuleConsoleOutput, id)
	if err != nil {
		return nil, err
	}
	if ins.HostID == "" {
		return nil, notReady(ins)
	}
	if lines == 0 {
		return nil, nil
	}
	if limit := s.ConsoleLineLimit; lines < 0 || limit > 0 && lines > limit {
		lines = limit // 0 is all lines
	}
	out, err := s.core.ConsoleOutput(ctx, ins, lines)
	switch {
	case structs.IsKind(err, structs.KindNotSupported):
		return nil, errNotSupported
	case structs.IsKind(err, structs.KindNotFound):
		return nil, notFound("Guest does not have a console available.")
	case err != nil:
		return nil, hostError(caller, ins, err)
	}
	return out, nil
}

func notReady(ins *instances.Instance) error { return conflict("Instance %s is not ready", ins.ID) }

// hostError returns the error of a host as the caller may read it. Its text names the host, its
// paths and the address of its hypervisor, which only administrators may know.
func hostError(caller policy.Caller, ins *instances.Instance, err error) error {
	switch kind := structs.KindOf(err); {
	case caller.IsAdmin() || kind == structs.KindInternal: // no client reads internal errors
		return err
	case kind == structs.KindConflict:
		return notReady(ins)
	default:
		return structs.Errorf(kind, "The console of instance %s cannot be read now.", ins.ID)
	}
}

// ConsoleRequest asks for a remote console.
type ConsoleRequest struct {
	Protocol string // Nova's, such as vnc
	Type     string // Nova's, such as novnc
	Root     string // scheme and host at which the caller has reached the API
}

// CreateConsole returns a URL for a remote console of an instance. Its token is valid for
// Options.Consoles.TokenTTL.
func (s *Service) CreateConsole(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	req ConsoleRequest) (url string, err error) {
	rd, ins, err := s.Instance(ctx, caller, RuleRemoteConsole, id)
	if err != nil {
		return "", err
	}
	console, err := s.Consoles.withBuiltIn(req.Root).choose(ins, req.Protocol, req.Type)
	if err != nil {
		return "", err
	}
	token, _, err := s.issueConsoleToken(ctx, caller, rd, ins, console, false)
	if err != nil {
		return "", err
	}
	return console.URL(token), nil
}

// BuiltInConsole is a console of the built-in proxy.
type BuiltInConsole struct {
	ID                    string // for RevokeConsoles; it does not open the console
	PageURL, WebSocketURL string
	ExpiresAt             structs.Time
}

// CreateBuiltInConsole is CreateConsole for the built-in proxy, even if the protocol has an
// external one. req.Type is ignored. Sessions of a read-only console cannot send input.
func (s *Service) CreateBuiltInConsole(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	req ConsoleRequest, readOnly bool) (*BuiltInConsole, error) {
	rd, ins, err := s.Instance(ctx, caller, RuleRemoteConsole, id)
	name := map[string]string{"vnc": "novnc", "spice": "spice-html5", "serial": "serial"}[req.Protocol]
	switch {
	case err != nil:
		return nil, err
	case !s.Consoles.BuiltIn:
		return nil, structs.Errorf(structs.KindNotSupported, "The built-in consoles are disabled in this cluster.")
	case name == "":
		return nil, invalid("Invalid console protocol %q (want vnc, spice or serial).", req.Protocol)
	case readOnly && req.Protocol == "spice":
		return nil, invalid("A SPICE console cannot be read-only (use vnc or serial).")
	}
	console, err := s.Consoles.withBuiltIn(req.Root).choose(ins, req.Protocol, name)
	if err != nil {
		return nil, err
	}
	token, record, err := s.issueConsoleToken(ctx, caller, rd, ins, console, readOnly)
	if err != nil {
		return nil, err
	}
	root := strings.TrimSuffix(cmp.Or(s.Consoles.PublicURL, req.Root), "/")
	page := root + "/console/" + console.Kind + "?token=" + token
	return &BuiltInConsole{ID: record.Hash, PageURL: page, WebSocketURL: webSocketURL(page),
		ExpiresAt: record.ExpiresAt}, nil
}

// RDPConsole returns where the host of an instance offers its screen by RDP. Path is the preconnection text.
// The caller must have made sure that the user may know hosts.
func (s *Service) RDPConsole(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (*instances.ConsoleEndpoint, error) {
	rd, ins, err := s.Instance(ctx, caller, RuleRemoteConsole, id)
	if err != nil {
		return nil, err
	}
	if ins.HostID == "" {
		return nil, notReady(ins)
	}
	endpoint, err := s.core.ConsoleEndpoint(ctx, ins, "rdp")
	if err != nil {
		return nil, endpointError(caller, rd, ins, "rdp", err)
	}
	if !endpoint.TCP() {
		return nil, noConsole("rdp")
	}
	return endpoint, nil
}

// issueConsoleToken checks that the guest has the console, and records a new token for it.
func (s *Service) issueConsoleToken(ctx context.Context, caller policy.Caller, rd state.Reader,
	ins *instances.Instance, console *ConsoleType, readOnly bool) (string, *instances.ConsoleToken, error) {
	endpoint, err := s.core.ConsoleEndpoint(ctx, ins, console.Kind)
	if err != nil {
		return "", nil, endpointError(caller, rd, ins, console.Name, err)
	}
	if console.Name == "spice-direct" && !endpoint.TCP() {
		return "", nil, noConsole(console.Name)
	}
	return s.recordConsoleToken(ctx, caller, ins, console, endpoint, readOnly)
}

func (s *Service) recordConsoleToken(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	console *ConsoleType, endpoint *instances.ConsoleEndpoint, readOnly bool) (string, *instances.ConsoleToken, error) {
	token, now := nomadlike.NewUUID(), s.Time()
	record := instances.ConsoleToken{Hash: instances.ConsoleTokenHash(token), InstanceID: ins.ID, HostID: ins.HostID,
		Type: console.Name, Kind: console.Kind, Endpoint: *endpoint, CreatedAt: now,
		ExpiresAt: now.Add(s.Consoles.TokenTTL), UserID: caller.UserID, ReadOnly: readOnly,
		Rights: revocation.Of(caller).Seal(token)}
	if s.Consoles.BuiltIn {
		record.SessionsEndAt = now.Add(s.Consoles.SessionTTL)
	}
	_, err := instances.ConsoleTokenCreate.Propose(ctx, s.core, &instances.ConsoleTokenCreateRequest{Token: record})
	return token, &record, err
}

// RevokeConsoles revokes the console of an instance with a BuiltInConsole.ID, or all its consoles
// if consoleID is "". Their sessions on the built-in proxy end.
func (s *Service) RevokeConsoles(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	consoleID string) error {
	if _, _, err := s.Instance(ctx, caller, RuleRemoteConsole, id); err != nil {
		return err
	}
	_, err := instances.ConsoleTokenRevoke.Propose(ctx, s.core, &instances.ConsoleTokenRevokeRequest{
		InstanceID: id, Hash: consoleID})
	return err
}

// ConsoleToken returns the console that a token of CreateConsole was issued for. The token is
// KindNotFound if it has expired, or if the host no longer has the console at the same address:
// after a restart of the guest another console may use its port. A read-only token is
// KindNotFound, too, because an external proxy would pass input on.
func (s *Service) ConsoleToken(ctx context.Context, caller policy.Caller, token string) (*instances.ConsoleToken,
	error) {
	if err := caller.Authorize(RuleConsoleToken, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	t := instances.GetConsoleToken(rd, instances.ConsoleTokenHash(token))
	if t == nil || !t.Valid(s.Time()) || t.ReadOnly {
		return nil, errNoToken
	}
	if rights, err := revocation.Open(token, t.Rights); err != nil || rights.Check(s.Tokens) != nil {
		return nil, errNoToken
	}
	ins := instances.GetInstance(rd, t.InstanceID)
	if ins == nil || ins.Deleted() || ins.HostID != t.HostID {
		return nil, errNoToken
	}
	if endpoint, err := s.core.ConsoleEndpoint(ctx, ins, t.Kind); err != nil || *endpoint != t.Endpoint {
		return nil, errNoToken
	}
	if !t.Endpoint.TCP() {
		return nil, invalid("The requested console type details are not accessible: the console has no TCP port.")
	}
	return t, nil
}

// choose returns the type of a requested console. It checks the request in Nova's order.
func (c *Consoles) choose(ins *instances.Instance, protocol, name string) (*ConsoleType, error) {
	switch console := c.Type(protocol, name); {
	case protocol == "rdp": // removed from Nova with Hyper-V, for all instances
		return nil, noConsole(name)
	case ins.HostID == "":
		return nil, notReady(ins)
	case ins.Task == instances.TaskDeleting || ins.Task == instances.TaskMigrating:
		return nil, conflict("Cannot 'get_%s_console' instance %s while it is in task_state %s", protocol, ins.ID,
			ins.Task)
	case !c.Enabled(protocol):
		return nil, noConsole(name)
	case console == nil:
		return nil, invalid("Invalid console type %s", name)
	case console.Base == "":
		return nil, noConsole(name)
	default:
		return console, nil
	}
}

func noConsole(name string) error { return invalid("Unavailable console type %s.", name) }

// endpointError returns the error for a host that has no console to connect to.
func endpointError(caller policy.Caller, rd state.Reader, ins *instances.Instance, name string, err error) error {
	switch structs.KindOf(err) {
	case structs.KindNotSupported:
		if h := instances.GetHost(rd, ins.HostID); h == nil || !slices.Contains(h.Methods, "ConsoleEndpoint") {
			return errNotSupported
		}
		return noConsole(name)
	case structs.KindInvalid: // the driver does not know the kind
		return noConsole(name)
	case structs.KindNotFound:
		if ins.VM == instances.VMBuilding {
			return notReady(ins)
		}
		return NoInstance(ins.ID)
	}
	return hostError(caller, ins, err)
}

// powerNames are Nova's names of power states.
var powerNames = map[instances.PowerState]string{instances.PowerNoState: "pending", instances.PowerRunning: "running",
	instances.PowerPaused: "paused", instances.PowerShutdown: "shutdown", instances.PowerCrashed: "crashed",
	instances.PowerSuspended: "suspended"}

// Diagnostics returns measurements of a running guest, from its host.
func (s *Service) Diagnostics(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (*instances.Instance, *instances.Diagnostics, error) {
	_, ins, err := s.Instance(ctx, caller, RuleShowDiagnostics, id)
	switch {
	case err != nil:
		return nil, nil, err
	case ins.HostID == "":
		return nil, nil, notReady(ins)
	case ins.Power != instances.PowerRunning:
		return nil, nil, conflict("Cannot 'get_diagnostics' instance %s while it is in power state %s", ins.ID,
			powerNames[ins.Power])
	}
	d, err := s.core.Diagnostics(ctx, ins)
	switch {
	case structs.IsKind(err, structs.KindNotSupported):
		return nil, nil, errNotSupported
	case structs.IsKind(err, structs.KindNotFound):
		return nil, nil, NoInstance(ins.ID)
	case err != nil:
		return nil, nil, hostError(caller, ins, err)
	}
	return ins, d, nil
}
