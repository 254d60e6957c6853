package nomadlike

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
)

// StoreReachability is the event.Want.ID of the changes of volume stores that alter the health of volumes.
const StoreReachability = "reachability"

// HostReachability is the event.Want.Project of the events of hosts that go down or come back. No project
// has this id.
const HostReachability = "\x00reachability"

// ChangesReachability reports whether an event is that of a host that goes down or comes back.
func ChangesReachability(e event.Event) bool {
	before, ok := e.Before.(*instances.Host)
	return ok && before.Reachable() != e.Entity.(*instances.Host).Reachable()
}

// PortLeavesDevice is the event.Want.ID of the changes of ports that take them from their devices.
const PortLeavesDevice = "leaves-device"

// Shared is the event.Want.ID of the changes of images that other projects may see, before or
// after the change.
const Shared = "shared"

// EventConfig returns the configuration of a server's events. MinEvents lets a notification sink of a
// quiet cloud be down for long. The upper limits are enough for a minute of 1,000 creates per second.
func EventConfig() event.Config {
	return event.Config{History: time.Minute, MinEvents: 16384, MaxEvents: 1_500_000, MaxBytes: 1 << 30,
		Unannounced: settings.NotificationCursorTable,
		Topics: []event.Topic{
			{Table: "instances", Keys: eventKeys},
			{Table: "operations", Keys: eventKeys},
			{Table: "evaluations", Keys: eventKeys},
			{Table: "claims", Keys: eventKeys},
			{Table: "hosts", Keys: eventKeys},
			{Table: "host_usages", Keys: eventKeys},
			{Table: "network_agents", Keys: eventKeys},
			{Table: "volumes", Keys: eventKeys},
			{Table: "volume_stores", Keys: eventKeys},
			{Table: "orphans"},
			{Table: "jobs", Keys: eventKeys},
			{Table: "job_slots", Keys: eventKeys},
			{Table: "job_deployments", Keys: eventKeys},
			{Table: "job_runs", Keys: eventKeys},
			{Table: "drains", Keys: eventKeys},
			{Table: "rebalance"},
			{Table: "networks", Keys: eventKeys},
			{Table: "subnets"},
			{Table: "network_shares"},
			{Table: "ports", Keys: eventKeys},
			{Table: "floating_ips", Keys: eventKeys},
			{Table: "routers", Keys: eventKeys},
			{Table: "balancers", Keys: eventKeys},
			{Table: "security_groups", Keys: eventKeys},
			{Table: "external-devices", Keys: eventKeys},
			{Table: "images", Keys: eventKeys},
			{Table: "image_members", Keys: eventKeys},
			{Table: "volume_snapshots", Keys: eventKeys},
			{Table: "backups", Keys: eventKeys},
			{Table: "backup_policies", Keys: eventKeys},
			// Only notifications read the rest.
			{Table: "keypairs"},
			{Table: "flavors"},
			{Table: "host_aggregates"},
			{Table: "server_groups"},
			{Table: "usage_audits"},
			{Table: "image_cachings"},
			{Table: "volume_traffic"},
			{Table: "volume_attachments", Keep: func(e event.Event) bool { return e.Deleted }},
		}}
}

// eventKeys returns the project of an entity, and the instance, host, volume or job that it is about.
func eventKeys(e event.Event) (project, id string) {
	switch v := e.Entity.(type) {
	case *instances.Instance:
		return string(v.ProjectID), string(v.ID)
	case *instances.Operation:
		return string(v.ProjectID), string(v.InstanceID)
	case *instances.Evaluation:
		return "", string(v.InstanceID)
	case *instances.Claim:
		return string(v.ProjectID), string(v.InstanceID)
	case *instances.Host:
		if ChangesReachability(e) {
			project = HostReachability
		}
		return project, string(v.ID)
	case *instances.HostUsage:
		return "", string(v.HostID)
	case *jobs.Job:
		return string(v.ProjectID), v.Job
	case *jobs.Slot:
		return string(v.ProjectID), v.Job
	case *jobs.Deployment:
		return string(v.ProjectID), v.Job
	case *jobs.Run:
		return string(v.ProjectID), v.Job
	case *backups.Backup:
		return string(v.ProjectID), v.SourceID
	case *backups.Policy:
		return string(v.ProjectID), ""
	case *moves.Drain:
		return "", string(v.HostID)
	case *networks.Agent:
		return "", string(v.HostID)
	case *volumes.Volume:
		return string(v.ProjectID), string(v.ID)
	case *volumes.Store:
		if before, ok := e.Before.(*volumes.Store); ok && (before.DownAt != v.DownAt || before.Shared != v.Shared) {
			return "", StoreReachability
		}
	case *volumes.Snapshot:
		return string(v.ProjectID), ""
	case *networks.Port:
		if leavesDevice(e) {
			id = PortLeavesDevice
		}
		return string(v.ProjectID), id
	case *networks.ExternalDevice:
		return string(v.ProjectID), ""
	case *images.ImageMember:
		return string(v.ProjectID), ""
	case *images.Image:
		return string(v.ProjectID), sharedKey(e)
	case interface{ GetResource() *networks.Resource }:
		return string(v.GetResource().ProjectID), ""
	}
	return "", ""
}

func sharedKey(e event.Event) string {
	for _, entity := range [...]any{e.Entity, e.Before} {
		if i, ok := entity.(*images.Image); ok && i.Visibility != "private" {
			return Shared
		}
	}
	return ""
}

// leavesDevice reports whether a change of a port takes it from its device.
func leavesDevice(e event.Event) bool {
	before, existed := e.Before.(*networks.Port)
	if !existed || before.DeviceID == "" {
		return false
	}
	after := e.Entity.(*networks.Port)
	return e.Deleted || after.Deleted || after.DeviceID != before.DeviceID
}
