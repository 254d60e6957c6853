package command

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
)

var snapshotResource = newResource(resource{word: "volume snapshot", noun: "snapshot", api: (*connection).volumeAPI,
	path: "snapshots", one: "snapshot", many: "snapshots", detail: true, allProjects: allTenants})

type snapshotView struct {
	ID          string `json:"id" column:"ID"`
	Name        string `json:"name" column:"Name"`
	Status      string `json:"status" column:"Status"`
	SizeGiB     int    `json:"size_gib" api:"size" column:"GiB"`
	Volume      string `json:"volume" column:"Volume"`
	VolumeID    string `json:"volume_id"`
	Description string `json:"description"`
	Created     string `json:"created_at" column:"Created"`
}

func init() {
	r := snapshotResource
	r.enrich = func(ctx context.Context, q *request, snapshots []record) error {
		volumes, err := volumeResource.list(ctx, q.in, pick(q.allProjects, allTenants, nil), false)
		names := namesByID(volumes)
		for _, s := range snapshots {
			s["volume"], _ = json.Marshal(cmp.Or(names[s.text("volume_id")], s.text("volume_id")))
		}
		return err
	}
	registerParent(groupNone, r.word, "Manage snapshots of volumes",
		"Manages snapshots of volumes. `kilonova volume create -snapshot` makes a volume of one.")
	register(func() *definition { return listCommand[snapshotView](r, "Lists the snapshots of the project.") })
	register(func() *definition { return statusCommand[snapshotView](r) })
	register(func() *definition {
		return deleteCommand(r, "Deletes snapshots, and waits until they are gone.", removeAndAwait(r))
	})
	register(func() *definition {
		var description string
		var detach bool
		return r.command(definition{name: "create", usage: "[options] VOLUME NAME", min: 2, max: 2, output: true,
			synopsis: "Take a snapshot of a volume",
			prose: "Takes a snapshot and waits until it is available. That of an attached volume lacks what the " +
				"guest has not written yet.",
			flags: func(set *flag.FlagSet) { descriptionFlag(set, &description); detachFlag(set, &detach) },
		}, func(ctx context.Context, q *request) error {
			volume, err := volumeResource.find(ctx, q.in, q.args[0])
			if err != nil {
				return err
			}
			q.args = q.args[1:]
			item, err := q.createNamed(ctx, r, object{"volume_id": volume.text("id"), "force": true,
				"description": description})
			if err == nil && !detach {
				item, err = q.await(ctx, r, q.in, item.text("id"), "snapshot", r.becomes("available", "creating"))
			}
			if err != nil {
				return err
			}
			item["volume"] = volume["name"]
			return printItem[snapshotView](q.session, r, item)
		})
	})
}
