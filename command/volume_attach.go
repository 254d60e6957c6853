package command

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return volumeResource.command(definition{name: "attach", usage: "[options] ID|NAME INSTANCE", min: 2, max: 2,
			synopsis: "Attach a volume to an instance", output: true,
			prose: "Attaches a volume, waits for it, and prints the device. The guest may need some seconds more to " +
				"show the disk.",
		}, func(ctx context.Context, q *request) error { return q.changeAttachment(ctx, true) })
	})
	register(func() *definition {
		return volumeResource.command(definition{name: "detach", usage: "[options] ID|NAME [INSTANCE]", min: 1, max: 2,
			synopsis: "Detach a volume from its instance", output: true,
			prose: "Detaches a volume and waits for it. Unmount it in the guest first. INSTANCE is needed only if " +
				"the volume is attached to several.",
		}, func(ctx context.Context, q *request) error { return q.changeAttachment(ctx, false) })
	})
}

// attachedTo returns the ids of the instances that have a volume.
func attachedTo(volume record) (ids []string) {
	v, _ := viewChangedVolume(volume) // printVolume reports the error
	for _, a := range v.Attachments {
		ids = append(ids, a.InstanceID)
	}
	return ids
}

func (q *request) changeAttachment(ctx context.Context, attach bool) error {
	compute, err := q.computeAPI()
	if err != nil {
		return err
	}
	var named record
	if len(q.args) > 1 { // the volume is in its region
		if named, err = q.locate(ctx, instanceResource, compute, q.args[1]); err != nil {
			return err
		}
		if q.in, err = q.volumeAPI(); err != nil {
			return err
		}
	}
	volume, err := volumeResource.find(ctx, q.in, q.args[0])
	if err != nil {
		return err
	}
	id, instances := volume.text("id"), attachedTo(volume)
	if named != nil {
		instances = []string{named.text("id")}
	} else if len(instances) == 0 { // the Block Storage API leaves out shelved instances
		own, _ := q.connection.native.Volume(ctx, id)
		for _, a := range own.Attachments {
			instances = append(instances, a.InstanceID)
		}
	}
	if len(instances) != 1 {
		return errors.New(pick(len(instances) == 0, "the volume is not attached",
			"the volume is attached to several instances (want one of "+joined(instances)+" as INSTANCE)"))
	}
	path := instanceResource.at(instances[0], "os-volume_attachments")
	method, doing, body := http.MethodPost, "attach", any(object{"volumeAttachment": object{"volumeId": id}})
	if !attach {
		method, doing, body, path = http.MethodDelete, "detach", nil, path+"/"+url.PathEscape(id)
	}
	before, err := q.operationsOf(ctx, instances[0])
	if err != nil {
		return err
	}
	if err := compute.call(ctx, method, path, body, nil); err != nil {
		return err
	}
	if err := q.awaitNewOperations(ctx, instances[0], doing, before); err != nil {
		return err
	}
	return q.finishVolume(ctx, volume, doing, func(now record) (bool, error) {
		done, err := volumeResource.becomes("available|in-use", "reserved|attaching|detaching")(now)
		return done && slices.Contains(attachedTo(now), instances[0]) == attach ||
			err == nil && attach && now.text("status") == "reserved" && q.isShelved(ctx, compute, instances[0]), err
	})
}

// isShelved reports whether an instance has no host. Its volumes are only reserved then.
func (q *request) isShelved(ctx context.Context, compute *service, id string) bool {
	instance, _ := instanceResource.get(ctx, compute, id)
	return instance.text("status") == "SHELVED_OFFLOADED"
}

// awaitNewOperations waits for the operations of an instance that are not in before. The state of the
// instance does not show whether these have failed.
func (q *request) awaitNewOperations(ctx context.Context, instance, doing string,
	before map[string]api.Operation) error {
	now, err := q.operationsOf(ctx, instance)
	for id, o := range now {
		if _, old := before[id]; !old && err == nil {
			err = q.waitOperation(ctx, q.connection, instance, move{kind: o.Kind, doing: doing}, before)
		}
	}
	return err
}
