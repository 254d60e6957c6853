package command

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// plainChanges are the actions that have no options.
var plainChanges = []instanceChange{
	{verb: "start", ask: plainAction("os-start"), status: "ACTIVE", synopsis: "Start stopped instances",
		prose: "Starts stopped instances on their hosts."},
	{verb: "stop", ask: plainAction("os-stop"), status: "SHUTOFF", synopsis: "Stop instances",
		prose: "Asks the guest to shut down, and powers it off if it does not do so in time. The instance keeps its " +
			"disks and its resources on the host."},
	{verb: "pause", ask: plainAction("pause"), status: "PAUSED", synopsis: "Freeze instances in memory",
		prose: "Stops the processors of the guest. Its memory stays on the host."},
	{verb: "unpause", ask: plainAction("unpause"), status: "ACTIVE", synopsis: "Let paused instances go on",
		prose: "Lets a paused guest go on."},
	{verb: "suspend", ask: plainAction("suspend"), status: "SUSPENDED", synopsis: "Save instances to disk",
		prose: "Writes the memory of the guest to the host's disk, and ends the guest."},
	{verb: "resume", ask: plainAction("resume"), status: "ACTIVE", synopsis: "Let suspended instances go on",
		prose: "Lets a suspended guest go on where it was."},
	{verb: "shelve", ask: plainAction("shelve"), status: "SHELVED|SHELVED_OFFLOADED",
		synopsis: "Take instances off their hosts",
		prose: "Stops the guest, saves its root disk as an image, and frees its host. It keeps addresses and " +
			"volumes."},
	{verb: "offload", ask: plainAction("shelveOffload"), status: "SHELVED_OFFLOADED",
		synopsis: "Free the hosts of shelved instances",
		prose:    "Removes a shelved instance from its host before the cloud does; for administrators."},
	{verb: "unshelve", ask: plainAction("unshelve"), status: "ACTIVE", synopsis: "Start shelved instances",
		prose: "Places a shelved instance on a host and starts it."},
	{verb: "unrescue", ask: plainAction("unrescue"), status: "ACTIVE", synopsis: "End the rescue of instances",
		prose: "Boots the instance from its own disk again."},
	{verb: "unlock", ask: plainAction("unlock"), synopsis: "Allow changes of instances again",
		prose: "Removes the lock. Only an administrator can remove that of an administrator."},
	{verb: "unprotect", synopsis: "Lift the EC2 protection of instances",
		prose: "Clears the attributes disableApiTermination and disableApiStop. Administrators can do so in every " +
			"project.",
		ask: func(ctx context.Context, q *request, i record) error {
			return q.connection.native.UnprotectInstance(ctx, i.text("id"))
		}},
	{verb: "restore", ask: plainAction("restore"), status: "ACTIVE", synopsis: "Bring back deleted instances",
		prose: "Brings back an instance by its id, in a cloud that keeps deleted instances for a reclaim_interval."},
	{verb: "crash-dump", ask: plainAction("trigger_crash_dump"), synopsis: "Make guests write a crash dump",
		prose: "Sends the guest a non-maskable interrupt. A guest that is set up for it writes a dump and reboots."},
}

func init() {
	for _, c := range plainChanges {
		register(c.command)
	}
	for _, make := range []func() instanceChange{instanceDelete, instanceReboot, instanceLock, instanceRescue,
		instanceRebuild, instanceResetState, instancePassword} {
		register(func() *definition { return make().command() })
	}
}

func instanceDelete() instanceChange {
	var force bool
	return instanceChange{verb: "delete", status: gone, synopsis: "Delete instances and their disks",
		prose: "Deletes instances with their disks, and waits until they are gone. There is no confirmation.",
		flags: func(set *flag.FlagSet) {
			set.BoolVar(&force, "force", false, "Delete at once, even if the cloud keeps deleted instances for a time")
		},
		ask: func(ctx context.Context, q *request, i record) error {
			q.noteDependents(ctx, instanceResource, i)
			if force {
				return q.act(ctx, i, "forceDelete", nil)
			}
			return instanceResource.remove(ctx, q.in, i)
		}}
}

func instanceReboot() instanceChange {
	var hard bool
	return instanceChange{verb: "reboot", status: "ACTIVE", synopsis: "Reboot instances",
		prose: "Asks the guest to reboot, and resets it if it does not do so in time. With -hard it resets the guest " +
			"at once.",
		flags: func(set *flag.FlagSet) {
			set.BoolVar(&hard, "hard", false, "Reset the guest without asking it to reboot")
		},
		ask: func(ctx context.Context, q *request, i record) error {
			return q.act(ctx, i, "reboot", object{"type": pick(hard, "HARD", "SOFT")})
		}}
}

func instanceLock() instanceChange {
	var reason string
	return instanceChange{verb: "lock", synopsis: "Protect instances from changes",
		prose: "Makes the cloud refuse changes of the instance and its deletion, except by administrators.",
		flags: func(set *flag.FlagSet) { set.StringVar(&reason, "reason", "", "A `TEXT` that says why") },
		ask: func(ctx context.Context, q *request, i record) error {
			return q.act(ctx, i, "lock", given(object{"locked_reason": reason}))
		}}
}

func instanceRescue() instanceChange {
	var image string
	return instanceChange{verb: "rescue", status: "RESCUE", synopsis: "Boot instances from a rescue image",
		prose: "Boots the instance from a fresh image, with its own disk as a further one, until " +
			"`kilonova instance unrescue`.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&image, "image", "", "The `IMAGE` to boot. Default: that of the instance")
		},
		ask: func(ctx context.Context, q *request, i record) error {
			id, err := q.idOf(ctx, imageResource, image)
			if err != nil {
				return err
			}
			return q.act(ctx, i, "rescue", given(object{"rescue_image_ref": id}))
		}}
}

func instanceRebuild() instanceChange {
	var image, key string
	var userData userDataFlag
	return instanceChange{verb: "rebuild", status: "ACTIVE|SHUTOFF", synopsis: "Give instances a fresh root disk",
		prose: "Replaces the root disk by a fresh copy of an image; its data is lost. The instance keeps its id, " +
			"addresses and other volumes. There is no confirmation.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&image, "image", "", "The new `IMAGE`. Default: that of the instance")
			set.StringVar(&key, "key", "", "`NAME` of another key pair")
			userData.register(set)
		},
		ask: func(ctx context.Context, q *request, i record) error {
			id, err1 := q.idOf(ctx, imageResource, cmp.Or(image, imageOf(i)))
			data, err2 := userData.encoded(q.session)
			if err := cmp.Or(err1, err2, usageIf(id == "", "missing -image: the instance has none")); err != nil {
				return err
			}
			// Before 2.93 a root volume keeps its data.
			q.in.Microversion = pick(imageOf(i) == "", "2.93", cloud.ComputeMicroversion)
			return q.act(ctx, i, "rebuild", given(object{"imageRef": id, "key_name": key, "user_data": data}))
		}}
}

// imageOf returns the id of an instance's image, or "" if it boots from a volume.
func imageOf(instance record) string {
	var image record
	_ = json.Unmarshal(instance["image"], &image)
	return image.text("id")
}

func instanceResetState() instanceChange {
	var active bool
	return instanceChange{verb: "reset-state", synopsis: "Set the status of instances",
		prose: "Sets the stored status to ERROR, and does nothing to the guest; for administrators.",
		flags: func(set *flag.FlagSet) { set.BoolVar(&active, "active", false, "Set it to ACTIVE instead") },
		ask: func(ctx context.Context, q *request, i record) error {
			return q.act(ctx, i, "os-resetState", object{"state": pick(active, "active", "error")})
		}}
}

func instancePassword() instanceChange {
	var source newPassword
	var password string
	return instanceChange{verb: "password", status: "ACTIVE", synopsis: "Set the administrator's password in guests",
		prose: "Asks for a password, and sets it for the guest's administrator. The guest must run QEMU's agent.",
		flags: source.register,
		ask: func(ctx context.Context, q *request, i record) (err error) {
			if password == "" {
				if password, err = source.read(ctx, q.session, "the guest"); err != nil {
					password = ""
					return err
				}
			}
			return q.act(ctx, i, "changePassword", object{"adminPass": password})
		}}
}
