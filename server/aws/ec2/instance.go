package ec2

import (
	"cmp"
	"encoding/base64"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

type instanceState struct {
	Code int    `xml:"code" filter:"instance-state-code"`
	Name string `xml:"name" filter:"instance-state-name"`
}

var (
	statePending      = instanceState{0, "pending"}
	stateRunning      = instanceState{16, "running"}
	stateShuttingDown = instanceState{32, "shutting-down"}
	stateTerminated   = instanceState{48, "terminated"}
	stateStopping     = instanceState{64, "stopping"}
	stateStopped      = instanceState{80, "stopped"}
)

// operationOf returns the kind of the operation that runs on an instance, or "".
func operationOf(r state.Reader, ins *instances.Instance) instances.OperationKind {
	if op := instances.GetOperation(r, ins.OperationID); op != nil {
		return op.Kind
	}
	return ""
}

func stateOf(c *call, ins *instances.Instance) instanceState {
	settled := stateStopped
	switch ins.VM {
	case instances.VMDeleted, instances.VMSoftDeleted:
		return stateTerminated
	case instances.VMBuilding:
		settled = statePending
	case instances.VMActive, instances.VMRescued:
		settled = stateRunning
	case instances.VMResized:
		if ins.Power != instances.PowerShutdown {
			settled = stateRunning
		}
	}
	switch operationOf(c.state(), ins) {
	case instances.OpDelete, instances.OpSoftDelete:
		return stateShuttingDown
	case instances.OpStop, instances.OpPause, instances.OpSuspend, instances.OpShelve:
		if settled == stateRunning {
			return stateStopping
		}
	case instances.OpStart, instances.OpUnpause, instances.OpResume, instances.OpUnshelve, instances.OpUnshelveHere,
		instances.OpHardReboot:
		if settled == stateStopped {
			return statePending
		}
	}
	return settled
}

type stateReason struct {
	Code    string `xml:"code" filter:"state-reason-code"`
	Message string `xml:"message" filter:"state-reason-message"`
}

func stateReasonOf(ins *instances.Instance, s instanceState) *stateReason {
	code, message := "Client.UserInitiatedShutdown", "User initiated shutdown"
	switch {
	case s == statePending || s == stateRunning:
		return nil
	case ins.Fault != nil && (ins.VM == instances.VMError || ins.LaunchedAt.IsZero()):
		if code, message = "Server.InternalError", ins.Fault.For(false); strings.HasPrefix(message, "No valid host") {
			code = "Server.InsufficientInstanceCapacity"
		}
	case s == stateStopped && ins.PowerReason != "":
		code, message = "Client.InstanceInitiatedShutdown", "Instance initiated shutdown"
	}
	return &stateReason{code, code + ": " + message}
}

type instanceView struct {
	ID          string              `xml:"instanceId" filter:"instance-id"`
	Reservation string              `xml:"-" filter:"reservation-id"`
	Owner       string              `xml:"-" filter:"owner-id"`
	ImageID     string              `xml:"imageId,omitempty" filter:"image-id"`
	State       instanceState       `xml:"instanceState"`
	StateReason *stateReason        `xml:"stateReason"`
	Type        string              `xml:"instanceType" filter:"instance-type"`
	KeyName     string              `xml:"keyName,omitempty" filter:"key-name"`
	LaunchIndex int                 `xml:"amiLaunchIndex" filter:"launch-index"`
	LaunchTime  string              `xml:"launchTime" filter:"launch-time"`
	ClientToken string              `xml:"clientToken" filter:"client-token"`
	Zone        string              `xml:"placement>availabilityZone" filter:"availability-zone,availability-zone-id"`
	GroupName   string              `xml:"placement>groupName" filter:"placement-group-name"`
	GroupID     string              `xml:"placement>groupId,omitempty"`
	Tenancy     string              `xml:"placement>tenancy" filter:"tenancy"`
	Cores       int                 `xml:"cpuOptions>coreCount"`
	Threads     int                 `xml:"cpuOptions>threadsPerCore"`
	Mappings    []instanceMapping   `xml:"blockDeviceMapping>item"`
	Metadata    metadataOptionsView `xml:"metadataOptions"`
	Monitoring  string              `xml:"monitoring>state" filter:"monitoring-state"`
	BootedBy    string              `xml:"currentInstanceBootMode,omitempty" filter:"current-instance-boot-mode"`

	// Features that no instance has.
	EBSOptimized bool     `xml:"ebsOptimized" filter:"ebs-optimized"`
	ENA          bool     `xml:"enaSupport" filter:"ena-support"`
	Hibernation  bool     `xml:"hibernationOptions>configured" filter:"hibernation-options.configured"`
	Enclave      bool     `xml:"enclaveOptions>enabled" filter:"enclave-options.enabled"`
	AutoRecovery string   `xml:"maintenanceOptions>autoRecovery" filter:"maintenance-options.auto-recovery"`
	Products     []string `xml:"productCodes>item"`
	Reason       string   `xml:"reason" filter:"reason"`

	Names    nameOptions `xml:"privateDnsNameOptions" filter:"private-dns-name-options."`
	Capacity struct {
		Preference string `xml:"capacityReservationPreference" filter:"capacity-reservation-preference"`
	} `xml:"capacityReservationSpecification" filter:"capacity-reservation-specification."`

	guestSystem
	instanceNetwork
	tagged
}

func zoneOfInstance(ins *instances.Instance) string { return cmp.Or(ins.Zone, ins.PinnedZone) }

func viewInstance(c *call, ins *instances.Instance) instanceView {
	v := instanceView{ID: vms.id(ins), Reservation: ins.ReservationID, Owner: c.account(), State: stateOf(c, ins),
		ImageID: shortID("ami", ec2s.ImageOf(c.state(), ins)), Type: ins.Flavor.Name, KeyName: ins.KeyName,
		LaunchIndex: ins.LaunchIndex, LaunchTime: timestamp(ins.CreatedAt), Zone: zoneOfInstance(ins),
		ClientToken: ec2s.GetLaunch(c.state(), ins.ID).ClientToken, Tenancy: "default", Cores: ins.Flavor.VCPUs,
		Threads: 1, Mappings: viewInstanceMappings(c, ins.ID), Metadata: viewMetadataOptions(ins.GuestOptions()),
		AutoRecovery: "default", instanceNetwork: viewInstanceNetwork(c, ins),
		tagged: vms.tagsOf(c, ins)}
	root := "/dev/vda"
	if a := volumes.RootDisk(c.state(), ins.ID); a != nil {
		root = ec2s.DeviceName(c.state(), a)
	}
	v.guestSystem = viewGuestSystem(ins.ImageProps, root, !ins.Flavor.RootOnVolume)
	v.Monitoring = monitoringState(ec2s.GetLaunch(c.state(), ins.ID).Monitoring)
	v.BootedBy = v.BootMode
	v.Names.Type, v.Capacity.Preference = "ip-name", "open"
	v.StateReason = stateReasonOf(ins, v.State)
	if g := instances.GetServerGroup(c.state(), ins.ServerGroupID); g != nil && placementGroups.visible(c, g) {
		v.GroupName, v.GroupID = g.Name, placementGroups.id(g)
	}
	return v
}

type reservationView struct {
	ID        string         `xml:"reservationId"`
	Owner     string         `xml:"ownerId"`
	Groups    struct{}       `xml:"groupSet"`
	Instances []instanceView `xml:"instancesSet>item"`
}

func reservations(views []instanceView) (all []reservationView) {
	positions := map[string]int{}
	for _, v := range views {
		i, ok := positions[v.Reservation]
		if !ok {
			i, positions[v.Reservation] = len(all), len(all)
			all = append(all, reservationView{ID: v.Reservation, Owner: v.Owner})
		}
		all[i].Instances = append(all[i].Instances, v)
	}
	return all
}

// instancesInput has the parameters of the actions that list instances.
type instancesInput struct {
	listing
	InstanceID []string
}

type reservationList struct {
	Reservations []reservationView `xml:"reservationSet>item"`
	paged
}

func describeInstances(c *call, in *instancesInput) (reservationList, error) {
	views, p, err := describe(c, vms, in.InstanceID, in.listing, viewInstance)
	return reservationList{reservations(views), p}, err
}

// guestOutput is what a guest has written.
type guestOutput struct {
	ID        string  `xml:"instanceId"`
	Timestamp string  `xml:"timestamp"`
	Output    *string `xml:"output"`
	Password  *string `xml:"passwordData"`
}

// maxConsoleOutput is how many of the latest bytes AWS returns.
const maxConsoleOutput = 64 << 10

func getConsoleOutput(c *call, in *struct {
	InstanceID string `form:",required"`
	Latest     bool   // it always is
}) (guestOutput, error) {
	ins, err := vms.find(c, in.InstanceID)
	var text []byte
	if err == nil && ins.Counts() && ins.HostID != "" && ins.VM != instances.VMBuilding {
		text, err = c.Compute.ConsoleOutput(c.ctx, c.caller, ins.ID, -1)
	}
	if structs.IsKind(err, structs.KindNotFound) { // the guest has no console yet
		err = nil
	}
	return guestOutput{ID: in.InstanceID, Timestamp: timestamp(c.now()),
		Output: new(base64.StdEncoding.EncodeToString(text[max(0, len(text)-maxConsoleOutput):]))}, err
}

var rulePasswordData = httpapi.ReaderOrAdmin("os_compute_api:os-server-password:show")

func getPasswordData(c *call, in *struct {
	InstanceID string `form:",required"`
}) (guestOutput, error) {
	ins, err := liveInstance(c, in.InstanceID)
	if err == nil {
		_, ins, err = c.Compute.Instance(c.ctx, c.caller, rulePasswordData, ins.ID)
	}
	if err != nil {
		return guestOutput{}, err
	}
	return guestOutput{ID: in.InstanceID, Timestamp: timestamp(c.now()), Password: &ins.Password}, nil
}

func init() {
	read("DescribeInstances", compute.RuleListDetail, describeInstances).
		differs("Paused, suspended and shelved instances, and those in error, are `stopped`.")
	read("GetConsoleOutput", compute.RuleConsoleOutput, getConsoleOutput)
	read("GetPasswordData", rulePasswordData, getPasswordData).
		differs("The guest must report its password to the metadata service, as cloudbase-init does.")
}
