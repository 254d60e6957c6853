package compute

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// CreateSpec describes instances to create. Name and FlavorID are required, and so is ImageID
// unless a device is a root volume.
type CreateSpec struct {
	Name        string
	Description *string
	Hostname    string // "" derives it from the name; only for a single instance
	FlavorID    string // or a URL that ends with the id
	ImageID     string
	// MinCount is the number of instances without which the request fails, MaxCount the number to
	// create if the quota allows it. 0 is 1 and MinCount.
	MinCount, MaxCount int64

	// Zone is an availability zone; "" is Options.DefaultZone. Administrators may add a host:
	// zone:host, zone:host:node or zone::node.
	Zone string
	// AnyZone keeps Options.DefaultZone from an instance whose job chooses the zones.
	AnyZone bool
	// Host and Node request a host or its hypervisor by name, instead of a host in Zone. The
	// scheduler still checks that the instance fits.
	Host, Node string

	NetworkChoice   NetworkChoice
	Networks        []NetworkRequest
	SecurityGroups  []string // names or ids; empty is the default group of the project
	Devices         []BlockDevice
	Multiattach     bool   // the client knows volumes with several attachments
	DiskConfig      string // AUTO or MANUAL; "" follows the image
	ConfigDrive     bool
	MetadataOptions *instances.MetadataOptions // nil for the default
	KeyName         string                     // of a keypair of the caller
	PublicKey       string                     // if set, it counts instead of the keypair's
	AdminPassword   string                     // of the guest's administrator; "" sets none
	UserData        []byte
	Files           []instances.InjectedFile
	Metadata        map[string]string
	Tags            []string
	TrustedCerts    []string
	AccessIPv4      string
	AccessIPv6      string
	Hints           map[string]any // for the scheduler; values as encoding/json decodes them

	regional regionFields
	backup   *FromBackup
}

// Created describes new instances.
type Created struct {
	IDs           []structs.InstanceID // at least one
	ReservationID string               // shared by all instances of the request
	DiskConfig    string               // AUTO or MANUAL
}

// Create creates instances and starts to build them. One log entry adds the instances with their
// operations and evaluations, and takes their quota. Nothing is left if fewer than MinCount could
// be created.
func (s *Service) Create(ctx context.Context, caller policy.Caller, spec CreateSpec) (*Created, error) {
	if err := caller.Authorize(RuleCreate, caller.Own()); err != nil {
		return nil, err
	}
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if err := s.checkCounts(&spec); err != nil {
		return nil, err
	}
	ctx = nomadlike.WithReadScope(ctx) // the image, volume and network services read, too
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	model, err := s.resolve(ctx, caller, rd, &spec)
	if err != nil {
		return nil, err
	}
	model.password, model.slot = spec.AdminPassword, slotOf(ctx)
	model.connected, err = s.Connector.Connect(ctx, caller, spec.NetworkChoice, spec.Networks, spec.SecurityGroups,
		spec.MaxCount)
	if err != nil {
		return nil, err
	}
	if err := spec.regional.apply(model, spec.MaxCount); err != nil {
		return nil, err
	}
	if err := spec.backup.apply(rd, model); err != nil {
		return nil, err
	}
	if spec.backup != nil && spec.backup.DryRun {
		return nil, checkRoom(rd, model)
	}
	ids, err := s.createAll(ctx, caller, rd, model, spec.MinCount, spec.MaxCount)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, structs.Errorf(structs.KindInternal, "no instance was created")
	}
	return &Created{IDs: ids, ReservationID: model.ReservationID, DiskConfig: model.DiskConfig}, nil
}

// checkCounts checks the counts and sets those that are 0.
func (s *Service) checkCounts(spec *CreateSpec) error {
	spec.MinCount = max(spec.MinCount, 1)
	if spec.MaxCount == 0 {
		spec.MaxCount = spec.MinCount
	}
	if spec.MinCount > spec.MaxCount {
		return invalid("min_count must be <= max_count")
	}
	if limit := int64(s.MaxPerRequest); spec.MaxCount > limit {
		return invalid("max_count must be <= %d: ask for more instances in further requests", limit)
	}
	return nil
}

// resolve returns the instance that all instances of the request are copies of. It checks the spec
// in Nova's order, so that clients get the same error for a request with several mistakes.
func (s *Service) resolve(ctx context.Context, caller policy.Caller, rd state.Reader,
	spec *CreateSpec) (*template, error) {
	if caller.ProjectID == "" {
		return nil, forbidden("Policy doesn't allow %s to be performed.", RuleCreate.Name())
	}
	ins := &instances.Instance{ProjectID: caller.ProjectID, UserID: caller.UserID, Name: strings.TrimSpace(spec.Name),
		Description: spec.Description, Hostname: spec.Hostname, ReservationID: "r-" + randomText(reservationLetters, 8),
		Metadata: spec.Metadata, Tags: slices.Compact(slices.Sorted(slices.Values(spec.Tags))),
		AccessIPv4: spec.AccessIPv4, AccessIPv6: *shortIPv6(&spec.AccessIPv6), KeyName: spec.KeyName,
		UserData: spec.UserData, Files: spec.Files, TrustedCerts: spec.TrustedCerts}
	var err error
	if ins.PinnedZone, ins.RequestedHost, err = s.resolveZone(caller, rd, spec); err != nil {
		return nil, err
	}
	if err := checkDevices(slices.DeleteFunc(slices.Clone(spec.Devices), suppressed), spec.ImageID); err != nil {
		return nil, err
	}
	if err := checkNetworks(spec.Networks, spec.MaxCount); err != nil {
		return nil, err
	}
	flavor, err := usableFlavor(caller, rd, spec.FlavorID)
	if err != nil {
		return nil, err
	}
	ins.Flavor = *flavor
	if spec.Hostname != "" && spec.MaxCount > 1 {
		return nil, invalid("Unable to allocate a single hostname to multiple instances")
	}
	if ins.RequestedHost == "" {
		if err := checkZone(rd, ins.PinnedZone); err != nil {
			return nil, err
		}
	}
	model := &template{Instance: ins}
	if model.disks, err = s.resolveBoot(ctx, caller, rd, spec, ins); err != nil {
		return nil, err
	}
	if err := checkHardware(rd, ins.Flavor.HardwareInput(ins.ImageProps)); err != nil {
		return nil, err
	}
	if ins.PublicKeys, err = publicKeys(rd, caller.UserID, spec.KeyName, spec.PublicKey); err != nil {
		return nil, err
	}
	limits := instances.UserQuotaLimits(rd, ins.ProjectID, ins.UserID)
	if err := checkMetadata(limits, spec.Metadata); err != nil {
		return nil, err
	}
	if err := checkFiles(limits, spec.Files); err != nil {
		return nil, err
	}
	if ins.StopOnPartition, err = stopsOnPartition(rd, ins, spec.Hints); err != nil {
		return nil, err
	}
	if ins.ServerGroupID, ins.SchedulerHints, err = resolveHints(caller, rd, spec.Hints); err != nil {
		return nil, err
	}
	return model, takeMetadataOptions(spec, ins)
}

func suppressed(d BlockDevice) bool { return d.Suppressed }

// publicKeys returns the given key, or else that of a user's keypair, or none for the name "".
func publicKeys(rd state.Reader, user structs.UserID, name, given string) ([]string, error) {
	if given != "" {
		return []string{given}, nil
	}
	if name == "" {
		return nil, nil
	}
	k := instances.GetKeypair(rd, user, name)
	if k == nil {
		return nil, invalid("Invalid key_name provided.")
	}
	return []string{k.PublicKey}, nil
}

func checkMetadata(limits settings.QuotaLimits, metadata map[string]string) error {
	if limit := limits.MetadataItems; limit >= 0 && int64(len(metadata)) > limit {
		return structs.Errorf(structs.KindQuota, "Maximum number of metadata items exceeds %d", limit)
	}
	return nil
}

// resolveHints returns the server group that the hints name, and the hints as the state keeps them:
// in JSON, without those that Nova reserves for itself.
func resolveHints(caller policy.Caller, rd state.Reader, hints map[string]any) (structs.ServerGroupID, []byte, error) {
	hints = maps.Clone(hints)
	maps.DeleteFunc(hints, func(name string, _ any) bool { return strings.HasPrefix(name, "_nova") })
	if len(hints) == 0 {
		return "", nil, nil
	}
	var group structs.ServerGroupID
	if hint, ok := hints["group"]; ok {
		g, err := hintedGroup(caller, rd, hint)
		if err != nil {
			return "", nil, err
		}
		group = g.ID
	}
	encoded, err := json.Marshal(hints)
	return group, encoded, err
}

// hintedGroup returns the server group of the hint group: an id or a list that begins with one.
func hintedGroup(caller policy.Caller, rd state.Reader, hint any) (*instances.ServerGroup, error) {
	if list, ok := hint.([]any); ok && len(list) > 0 {
		hint = list[0]
	}
	id, ok := hint.(string)
	if !ok {
		return nil, invalid("Malformed request body")
	}
	g := instances.GetServerGroup(rd, structs.ServerGroupID(id))
	if g == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: g.ProjectID}) {
		return nil, invalid("Instance group %s could not be found.", id)
	}
	return g, nil
}

// maxEntryBytes bounds the instances of one command, well below the limit of a log entry.
const maxEntryBytes = fsm.MaxEntryBytes / 2

// maxPortBytes is the usual size of a port with its subnets in a command.
const maxPortBytes = 1000

// maxDiskBytes is the size of a new volume in a command.
const maxDiskBytes = 600

// template is what all instances of a request are copies of.
type template struct {
	*instances.Instance
	connected *ConnectedCreate // nil without networks
	disks     []volumes.DiskSpec
	password  string // of the guests' administrator
	slot      *instances.SlotRef
	backup    *FromBackup
	regionFields
}

// propose commits instances that are copies of the template.
func (t *template) propose(ctx context.Context, p fsm.Proposer,
	req *instances.InstanceCreateRequest) ([]structs.InstanceID, error) {
	if t.connected == nil {
		return commands.InstanceCreate.Propose(ctx, p, req)
	}
	return t.connected.Propose(ctx, req)
}

// createAll commits the instances and returns the ids of those that the quota allowed. It needs
// several commands if the instances are too large for one. If a later command is refused before
// least instances exist, it deletes the earlier ones.
func (s *Service) createAll(ctx context.Context, caller policy.Caller, rd state.Reader, model *template,
	least, most int64) ([]structs.InstanceID, error) {
	perCommand, err := model.perCommand(most)
	if err != nil {
		return nil, err
	}
	// The state machine decides; this only avoids building instances that it would refuse.
	allowed := instances.QuotaAllows(rd, model.Instance, most)
	numbered := most > 1
	most = min(most, max(least, allowed))
	var ids []structs.InstanceID
	for int64(len(ids)) < most {
		n := min(perCommand, most-int64(len(ids)))
		req := s.createRequest(caller, model, int64(len(ids)), n, numbered)
		req.MinCount = int(max(1, min(n, least-int64(len(ids)))))
		if allowed < least { // it will be refused: the error has to name the requested number
			req.MinCount = int(least)
		}
		var created []structs.InstanceID
		err := s.Disks.Reserve(ctx, caller, req, func() (err error) {
			created, err = model.propose(ctx, s.core, req)
			return err
		})
		ids = append(ids, created...)
		if err != nil {
			if structs.IsKind(err, structs.KindQuota) && int64(len(ids)) >= least {
				break
			}
			s.deleteAll(ctx, caller, ids)
			return nil, err
		}
		if int64(len(created)) < n {
			break
		}
	}
	return ids, nil
}

// deleteAll deletes the instances of a request that failed. An instance that cannot be deleted
// stays visible, so that the user can delete it.
func (s *Service) deleteAll(ctx context.Context, caller policy.Caller, ids []structs.InstanceID) {
	for _, id := range ids {
		op := newOperation(caller, &instances.Instance{ID: id}, instances.OpDelete)
		_, _ = commands.OperationCreate.Propose(ctx, s.core, &instances.OperationCreateRequest{Operation: op,
			Admin: true, Now: s.Time()})
	}
}

// perCommand returns how many of n instances fit into one command.
func (t *template) perCommand(n int64) (int64, error) {
	if n == 1 {
		return 1, nil
	}
	one, err := structs.Encode(t.Instance)
	if err != nil {
		return 0, structs.Errorf(structs.KindInternal, "encode instance: %w", err)
	}
	size := len(one) + len(t.password) + 650 // for the operation and the evaluation
	size += maxDiskBytes * len(t.disks)
	if t.connected != nil {
		size += maxPortBytes * t.connected.Ports
	}
	return max(1, int64(maxEntryBytes/size)), nil
}

// createRequest returns the command for n instances, whose launch indexes start at from. numbered
// adds the number of each instance to its name.
func (s *Service) createRequest(caller policy.Caller, model *template, from, n int64,
	numbered bool) *instances.InstanceCreateRequest {
	now := s.Time()
	req := &instances.InstanceCreateRequest{Now: now, Slot: model.slot, NoRoom: model.noRoom}
	dataGiB := operation.DataGiB(s.core.Stale(), instances.OpBuild, model.Instance, "")
	for _, d := range model.disks {
		if d.New != nil && d.New.Origin != (volumes.Origin{}) { // the build waits until the volume is filled
			dataGiB += d.New.SizeGiB
		}
	}
	for i := from; i < from+n; i++ {
		ins := *model.Instance
		ins.ID, ins.LaunchIndex = structs.InstanceID(nomadlike.NewClusteredUUID()), int(i)
		if o := model.order; o != nil {
			req.Order, ins.ID = o.ID, o.Instances[i]
		}
		if numbered {
			ins.Name = fmt.Sprintf("%s-%d", model.Name, i+1)
		}
		if ins.Hostname == "" {
			ins.Hostname = hostnameOf(ins.Name, ins.ID)
		}
		op := newOperation(caller, &ins, instances.OpBuild)
		op.Args.DataGiB = dataGiB
		op.Args.Secret = model.password
		req.Instances = append(req.Instances, ins)
		req.Operations = append(req.Operations, op)
		if ins.NeedsKey() {
			req.Keys = append(req.Keys, newKey())
		}
		if len(model.disks) > 0 {
			req.Disks = append(req.Disks, disksFor(model.disks, ins.ID))
		}
		req.Evaluations = append(req.Evaluations, instances.Evaluation{
			ID: structs.EvaluationID(nomadlike.NewClusteredUUID()), InstanceID: ins.ID, OperationID: op.ID,
			Status: instances.EvalPending, Attempt: 1, CreatedAt: now, UpdatedAt: now})
	}
	model.backup.addTo(req)
	return req
}

// hostnameOf derives a host name from an instance's name by Nova's rules: a label of at most 63
// letters, digits, underscores and hyphens, in lower case.
func hostnameOf(name string, id structs.InstanceID) string {
	var b strings.Builder
	n := 0
	for _, c := range name {
		if c > 0xff { // Nova drops characters outside Latin-1 before it cuts the name
			continue
		}
		if n++; n > 63 {
			break
		}
		switch {
		case c == ' ' || c == '_' || c == '.':
			b.WriteByte('-')
		case c == '-' || unicode.IsLetter(c) || unicode.IsDigit(c):
			b.WriteRune(unicode.ToLower(c))
		}
	}
	if h := strings.Trim(b.String(), ".-"); h != "" {
		return h
	}
	return "server-" + string(id)
}
