package libvirt

import (
	"context"
	"errors"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Rescue shuts the guest down and boots spec.Image in it, with the guest's own disks attached. Errors:
// ErrConflict if it is in rescue already, and those of Create.
func (d *Driver) Rescue(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.act(ctx, spec.InstanceRef, "rescue", func(h *host, g *guest, p power) (err error) {
		switch g.meta.Rescue {
		case "":
			if g, err = h.defineRescue(ctx, g, p, spec); err != nil {
				return err
			}
		case spec.OperationID: // a repetition, perhaps after a restart of the driver
			if err := h.supplySecrets(ctx, spec); err != nil {
				return err
			}
		default:
			return conflict("instance %s is in rescue already; unrescue it or reboot it hard", g.id)
		}
		return h.powerOn(ctx, g)
	})
}

func (h *host) defineRescue(ctx context.Context, g *guest, p power, spec *driver.InstanceSpec) (*guest, error) {
	if err := checkImage(spec); err != nil {
		return nil, err
	}
	def := definition{spec: spec, operation: g.meta.Operation, old: g, rescue: true}
	if err := h.checkPlan(ctx, def); err != nil {
		return nil, err
	}
	own := *spec
	own.Image = nil // the properties of the rescue image say nothing about encryption
	store := h.storageFor(&own)
	info, err := store.inspect(ctx, spec.Image)
	if err != nil {
		return nil, err
	}
	normal, err := h.xmlOf(ctx, g, golibvirt.DomainXMLInactive|golibvirt.DomainXMLSecure)
	if err != nil {
		return nil, err
	}
	if err := h.removeRescue(ctx, g); err != nil {
		return nil, err
	}
	if err := errors.Join(store.create(ctx, g.id, domain.Rescue, info.VirtualSize, diskOf(spec.Image), nil),
		copyKernel(g.folder, spec, rescueSuffix), h.unrescued.write(g.id, []byte(normal)),
		h.credentials.store(g.id, credentialsOf(spec))); err != nil {
		return nil, fileError(describe("make the rescue disk of", g.id), err)
	}
	if err := h.turnOff(ctx, g, p, time.Duration(h.cfg.SoftRebootTimeout)); err != nil {
		return nil, err
	}
	return h.define(ctx, def)
}

// Unrescue boots the guest from its own disk again. The rescue system is asked to shut down, so that
// its repairs reach the disk. Errors: ErrConflict if the guest is not in rescue.
func (d *Driver) Unrescue(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "unrescue", func(h *host, g *guest, p power) error {
		saved, err := h.unrescued.read(g.id)
		switch {
		case g.meta.Rescue == "" && string(saved) != ref.OperationID && !isFile(h.rescueDisk(g)):
			return conflict("instance %s is not in rescue", g.id)
		case g.meta.Rescue == "": // a repetition
		case err != nil:
			return fileError(describe("read the definition from before the rescue of", g.id), err)
		default:
			if err := h.checkStartable(ctx); err != nil {
				return err
			}
			if err := h.turnOff(ctx, g, p, time.Duration(h.cfg.SoftRebootTimeout)); err != nil {
				return err
			}
			if g, err = h.defineXML(ctx, g.id, string(saved), 0); err != nil {
				return err
			}
		}
		// From here on, the record says which operation a repetition must have.
		if err := errors.Join(h.unrescued.write(g.id, []byte(ref.OperationID)), h.credentials.remove(g.id),
			h.removeRescueFiles(ctx, g)); err != nil {
			return fileError(describe("remove the rescue disk of", g.id), err)
		}
		return h.powerOn(ctx, g)
	})
}

func (h *host) rescueDisk(g *guest) string { return h.storage.place(g.id, domain.Rescue, "").Path }

// removeRescue removes what a rescue has left, if there was one.
func (h *host) removeRescue(ctx context.Context, g *guest) error {
	var err error
	if g.meta.Rescue != "" {
		err = h.credentials.remove(g.id) // they were for the rescue system
	}
	err = errors.Join(err, h.removeRescueFiles(ctx, g), h.unrescued.remove(g.id))
	return fileError(describe("remove the rescue disk of", g.id), err)
}

func (h *host) removeRescueFiles(ctx context.Context, g *guest) error {
	return errors.Join(h.storage.remove(ctx, g.id, domain.Rescue),
		removeFiles(g.folder.file(kernelFile+rescueSuffix), g.folder.file(ramdiskFile+rescueSuffix)))
}
