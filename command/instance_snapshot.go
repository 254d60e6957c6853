package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
)

func init() {
	register(func() *definition {
		var detach bool
		var rotation int
		return instanceResource.command(definition{name: "snapshot", usage: "[options] ID|NAME NEW", min: 2, max: 2,
			synopsis: "Save the root disk of an instance as an image", output: true,
			prose: "Makes an image with the name NEW of the instance's root disk, and waits until it is active. It " +
				"names the disks that the image lacks. `kilonova backup create` saves all disks.",
			flags: func(set *flag.FlagSet) {
				detachFlag(set, &detach)
				set.IntVar(&rotation, "keep", 0, "Make it a backup, and delete all but this `NUMBER` of the "+
					"instance's backups")
			},
			check: func() error { return usageIf(rotation < 0, "invalid -keep %d (want 1 or more)", rotation) },
		}, func(ctx context.Context, q *request) error {
			instance, err1 := q.locate(ctx, instanceResource, q.in, q.args[0])
			glance, err2 := q.imageAPI()
			if err := cmp.Or(err1, err2); err != nil {
				return err
			}
			id, body := instance.text("id"), object{"createImage": object{"name": q.args[1]}}
			if rotation > 0 {
				body = object{"createBackup": object{"name": q.args[1], "backup_type": "kilonova",
					"rotation": rotation}}
			}
			before, err := q.operationsOf(ctx, id)
			if err != nil {
				return err
			}
			var answer record
			if err := q.in.call(ctx, http.MethodPost, instanceResource.at(id, "action"), body, &answer); err != nil {
				return err
			}
			if err := q.noteDisksLeftOut(ctx, id); err != nil {
				return err
			}
			done := func(record) (bool, error) { return true, nil }
			if !detach {
				if err := q.awaitNewOperations(ctx, id, "snapshot", before); err != nil {
					return err
				}
				done = imageResource.becomes("active", "queued|saving")
			}
			image, err := q.await(ctx, imageResource, glance, answer.text("image_id"), "image", done)
			if err != nil {
				return err
			}
			return printItem[imageView](q.session, imageResource, image)
		})
	})
}

// noteDisksLeftOut names the disks of an instance that its snapshot lacks.
func (q *request) noteDisksLeftOut(ctx context.Context, id string) error {
	item, err := instanceResource.get(ctx, q.in, id)
	if err != nil {
		return err
	}
	var server struct {
		Image   any // "" if the root disk is a volume
		Flavor  struct{ Ephemeral int }
		Volumes []struct{ ID string } `json:"os-extended-volumes:volumes_attached"`
	}
	if err := item.into(&server); err != nil {
		return err
	}
	var lacks []string
	if server.Flavor.Ephemeral > 0 {
		lacks = append(lacks, fmt.Sprintf("the ephemeral disks of %d GiB", server.Flavor.Ephemeral))
	}
	if server.Image != "" { // otherwise the image refers to a snapshot of each volume
		for _, v := range server.Volumes {
			lacks = append(lacks, "the volume "+v.ID)
		}
	}
	if lacks != nil {
		q.notef("The snapshot leaves out %s. `kilonova backup create` saves all disks.", joined(lacks))
	}
	return nil
}
