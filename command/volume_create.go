package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strconv"
)

var volumeResource = newResource(resource{word: "volume", noun: "volume", api: (*connection).volumeAPI,
	path: "volumes", one: "volume", many: "volumes", detail: true, allProjects: allTenants})

func init() {
	register(volumeCreate)
	register(func() *definition {
		return deleteCommand(volumeResource, "Deletes volumes with their data, and waits until they are gone. It "+
			"fails for a volume that is attached or has snapshots.", removeAndAwait(volumeResource))
	})
	register(func() *definition {
		var gib int
		return volumeResource.command(definition{name: "extend", usage: "-size=GIB [options] ID|NAME...", min: 1,
			max:      -1,
			synopsis: "Make volumes larger", output: true, required: []string{"size"},
			prose: "Makes volumes larger, also attached ones. Grow the file system in the guest afterwards.",
			flags: func(set *flag.FlagSet) { set.IntVar(&gib, "size", 0, "The new size in `GIB`; required") },
		}, func(ctx context.Context, q *request) error {
			return q.each(ctx, volumeResource, q.args, func(v record) error {
				return q.in.call(ctx, http.MethodPost, volumeResource.at(v.text("id"), "action"),
					object{"os-extend": object{"new_size": gib}}, nil)
			}, func(v record) error {
				return q.finishVolume(ctx, v, "extend", func(now record) (bool, error) {
					done, err := volumeResource.becomes("available|in-use", "extending")(now)
					if done && string(now["size"]) != strconv.Itoa(gib) {
						err = fmt.Errorf("the volume has kept its size; `kilonova volume status %s` shows why",
							v.text("id"))
					}
					return done, err
				})
			})
		})
	})
}

func volumeCreate() *definition {
	var gib int
	var kind, zone, image, snapshot, source, description string
	var detach bool
	return volumeResource.command(definition{name: "create", usage: "-size=GIB [options] NAME", min: 1, max: 1,
		synopsis: "Create a volume", output: true,
		prose: "Creates a volume, empty or with the data of an image, a snapshot or another volume, and waits until " +
			"it is available.",
		flags: func(set *flag.FlagSet) {
			set.IntVar(&gib, "size", 0, "Size in `GIB`; required without -snapshot or -source")
			set.StringVar(&kind, "type", "", "Name or id of the volume `TYPE`")
			set.StringVar(&zone, "zone", "", "`NAME` of the availability zone")
			set.StringVar(&image, "image", "", "Fill it from this `IMAGE`")
			set.StringVar(&snapshot, "snapshot", "", "Fill it from this `SNAPSHOT`")
			set.StringVar(&source, "source", "", "Fill it from this `VOLUME`")
			descriptionFlag(set, &description)
			detachFlag(set, &detach)
		},
		check: func() error {
			return cmp.Or(usageIf(gib == 0 && snapshot+source == "", "missing -size (want the size in GiB)"),
				usageIf(len(given(object{"i": image, "s": snapshot, "v": source})) > 1,
					"-image, -snapshot and -source exclude each other"))
		},
	}, func(ctx context.Context, q *request) error {
		imageID, err1 := q.idOf(ctx, imageResource, image)
		snapshotID, err2 := q.idOf(ctx, snapshotResource, snapshot)
		sourceID, err3 := q.idOf(ctx, volumeResource, source)
		if err := cmp.Or(err1, err2, err3); err != nil {
			return err
		}
		fields := object{"volume_type": kind, "availability_zone": zone, "imageRef": imageID, "snapshot_id": snapshotID,
			"source_volid": sourceID, "description": description}
		if gib != 0 {
			fields["size"] = gib
		}
		v, err := q.createNamed(ctx, volumeResource, fields)
		if err != nil {
			return err
		}
		if detach {
			return q.printVolume(v)
		}
		return q.finishVolume(ctx, v, "create", volumeResource.becomes("available", "creating|downloading"))
	})
}

// removeAndAwait returns a function for deleteCommand that waits until the item is gone.
func removeAndAwait(r *resource) func(context.Context, *request, record) error {
	return func(ctx context.Context, q *request, item record) error {
		if err := r.remove(ctx, q.in, item); err != nil {
			return err
		}
		_, err := q.await(ctx, r, q.in, item.text("id"), "delete", r.becomes("", "deleting"))
		return err
	}
}

// finishVolume waits for a volume and prints it.
func (q *request) finishVolume(ctx context.Context, v record, doing string, done func(record) (bool, error)) error {
	v, err := q.await(ctx, volumeResource, q.in, v.text("id"), doing, done)
	if err != nil {
		return err
	}
	return q.printVolume(v)
}

// changedVolume is a volume of the Block Storage API, with the keys of `volume list`.
type changedVolume struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Status      string `json:"status"`
	SizeGiB     int64  `json:"size_gib" api:"size"`
	Type        string `json:"type" api:"volume_type"`
	Zone        string `json:"zone" api:"availability_zone"`
	Attachments []struct {
		InstanceID string `json:"instance_id"`
		ServerID   string `json:"server_id,omitempty"` // the API's name, which is not printed
		Device     string `json:"device"`
	} `json:"attachments"`
}

func viewChangedVolume(item record) (changedVolume, error) {
	v, err := viewOf[changedVolume](item)
	for i, a := range v.Attachments {
		v.Attachments[i].InstanceID, v.Attachments[i].ServerID = a.ServerID, ""
	}
	return v, err
}

func (s *session) printVolume(item record) error {
	v, err := viewChangedVolume(item)
	if err != nil {
		return err
	}
	return s.print(v, func(w io.Writer) {
		line := fmt.Sprintf("%s  %s  %s", v.ID, printable(v.Name), v.Status)
		for _, a := range v.Attachments {
			line += "  " + a.Device
		}
		_, _ = fmt.Fprintln(w, line)
	})
}
