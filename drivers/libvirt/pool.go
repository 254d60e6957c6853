package libvirt

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// A disk in Ceph is the image INSTANCE_ROLE_NUMBER. The file ROLE.rbd in the instance's folder has the
// number, and is written last.
//
// Two hosts use one image only during a live migration. A cold move and an evacuation give the new host
// a clone with a higher number. So a revert finds the old disk as it was, a failed evacuation loses
// nothing, and a guest that still runs on a lost host writes to an image that no other guest reads.
//
// Each host that has an image says so in a note of it, and the last one to leave removes it.
const (
	noteHost = "kilonova.host." // and the host's id; the value is its name
	noteBase = "kilonova.base"  // the imported image at the bottom of the clones
	noteDeep = "kilonova.moves" // how many clones of moves lie below the image

	// noteAgent and the cluster's id of a host have that host's id as their value. Clones get the note too,
	// so it counts only together with the noteHost that it names.
	noteAgent = "kilonova.agent."

	// deepest is the number of such clones at which a cold move flattens a disk. Each one slows reads.
	deepest = 8

	baseSnapshot, resizeSnapshot = "@base", "@before-resize"
)

// pool keeps disks in a pool of Ceph.
type pool struct {
	*disktool.Ceph
	dir     string // instances_dir
	hostID  string
	qemuImg disktool.QemuImg
}

// poolTrait returns the trait of the hosts that use a pool. The scheduler knows its prefix, and moves
// their instances only among them.
func poolTrait(name string) string {
	return "CUSTOM_CEPH_POOL_" + notInTraits.ReplaceAllString(strings.ToUpper(name), "_")
}

var notInTraits = regexp.MustCompile(`[^A-Z0-9]`)

func imagePrefix(id string, role domain.Role) string { return id + "_" + string(role) + "_" }

func numberFile(dir string, role domain.Role) string { return folder(dir).file(string(role) + ".rbd") }

// readNumber returns the number of a disk from a folder or an export, or 0.
func readNumber(dir string, role domain.Role) int {
	text, _ := plainfile.Read(numberFile(dir, role))
	n, _ := strconv.Atoi(string(text))
	return max(n, 0)
}

func writeNumber(dir string, role domain.Role, n int) error {
	return atomicfile.Write(numberFile(dir, role), []byte(strconv.Itoa(n)), 0o600)
}

func (p *pool) folder(id string) string { return newFolder(p.dir, id).path() }

func (p *pool) access(id string) *domain.Pool {
	return domain.NewPool(id, p.Pool, p.ConfigFile, p.User)
}

// disk returns an image as a disk of an instance. Without the key, its user reports what is wrong.
func (p *pool) disk(id string, role domain.Role, image string) *domain.Disk {
	key, _ := p.Key()
	return &domain.Disk{Role: role, Format: "raw", Path: domain.PoolPrefix + p.Pool + "/" + image, Pool: p.access(id),
		Key: key}
}

// find returns the disk that the host has in the pool, or nil. p may be nil.
func (p *pool) find(id string, role domain.Role) *domain.Disk {
	if p == nil {
		return nil
	}
	if n := readNumber(p.folder(id), role); n > 0 {
		return p.disk(id, role, fmt.Sprint(imagePrefix(id, role), n))
	}
	return nil
}

// each calls f with the image of each disk that the host has in the pool. p may be nil.
func (p *pool) each(id string, roles []domain.Role, f func(image string) error) error {
	for _, role := range roles {
		if d := p.find(id, role); d != nil {
			if err := f(d.Image()); err != nil {
				return err
			}
		}
	}
	return nil
}

// draft returns the name under which this host fills an image.
func (p *pool) draft(prefix string) string { return prefix + "new." + p.hostID }

// add has write make an image, and makes that the disk of an instance. It releases what an interrupted
// attempt has left.
func (p *pool) add(ctx context.Context, id string, role domain.Role, write func(image string) error) error {
	prefix := imagePrefix(id, role)
	images, err := p.List(ctx, prefix)
	draft, number := p.draft(prefix), 1
	for _, image := range images {
		n, _ := strconv.Atoi(strings.TrimPrefix(image, prefix))
		if number = max(number, n+1); image == draft {
			err = p.Remove(ctx, draft)
		}
	}
	if err == nil {
		err = write(draft)
	}
	if err == nil {
		err = p.Note(ctx, draft, noteHost+p.hostID, hostname())
	}
	for named := false; err == nil && !named; number++ {
		named, err = p.Rename(ctx, draft, fmt.Sprint(prefix, number))
	}
	if err == nil {
		err = writeNumber(p.folder(id), role, number-1)
	}
	for _, image := range images {
		if err == nil {
			err = p.leaveRemnant(ctx, image)
		}
	}
	return err
}

// cloneImage makes the root disk of an instance as a clone of its image, which it imports if need be.
func (p *pool) cloneImage(ctx context.Context, id string, image *driver.Image, size int64) error {
	sum := sha256.Sum256([]byte(image.ID + " " + image.SHA512))
	base := fmt.Sprintf("image_%x", sum[:16])
	return p.add(ctx, id, domain.Root, func(draft string) error {
		err := p.Clone(ctx, base+baseSnapshot, draft)
		for try := 0; disktool.IsMissing(err) && try < 3; try++ { // another host may remove it meanwhile
			if try > 0 { // a host that died while it removed the image has left it without its snapshot
				_ = p.dropBase(ctx, base)
			}
			if err = p.importImage(ctx, id, image, base); err == nil {
				err = p.Clone(ctx, base+baseSnapshot, draft)
			}
		}
		if err != nil {
			return err
		}
		return p.Grow(ctx, draft, size)
	})
}

// importImage copies an image into the pool. Of several imports at once, the first to end counts.
func (p *pool) importImage(ctx context.Context, id string, image *driver.Image, base string) error {
	draft := p.draft(id + "_image_") // removeAll finds it
	size, err := p.qemuImg.Size(ctx, diskOf(image))
	for _, step := range []func() error{
		func() error { return p.Remove(ctx, draft) },
		func() error { return p.Create(ctx, draft, size) },
		func() error { return p.qemuImg.CopyInto(ctx, diskOf(image), p.disk(id, "", draft)) },
		func() error { return p.Note(ctx, draft, noteBase, base) },
		func() error { return p.Snap(ctx, draft+baseSnapshot) },
	} {
		if err == nil {
			err = step()
		}
	}
	if err != nil {
		return err
	}
	if named, err := p.Rename(ctx, draft, base); named || err != nil {
		return err
	}
	return p.Remove(ctx, draft)
}

// dropBase removes an imported image, unless it has clones.
func (p *pool) dropBase(ctx context.Context, base string) error {
	used, err := p.HasClones(ctx, base)
	if disktool.IsMissing(err) {
		return nil
	} else if used || err != nil {
		return err
	}
	return p.Remove(ctx, base)
}

// succeed gives the host a clone of the disk that another host has, unless it has one. If Ceph cannot ask
// a QEMU that has the disk open to take the snapshot, it shuts that QEMU out.
func (p *pool) succeed(ctx context.Context, id string, role domain.Role, old string, mayFlatten bool) error {
	if p.find(id, role) != nil {
		return nil
	}
	return p.add(ctx, id, role, func(draft string) error {
		snapshot := old + "@for-" + p.hostID
		if err := p.checkHostID(ctx, old); err != nil {
			return err
		}
		if err := p.Snap(ctx, snapshot); err != nil {
			return err
		}
		if err := cmp.Or(p.Clone(ctx, snapshot, draft), p.Unsnap(ctx, snapshot)); err != nil {
			return err
		}
		notes, err := p.Notes(ctx, draft)
		for _, key := range hostsOf(notes) {
			err = cmp.Or(err, p.Note(ctx, draft, key, ""))
		}
		moves, _ := strconv.Atoi(notes[noteDeep])
		if moves++; err == nil && mayFlatten && moves >= deepest {
			moves, err = 0, p.Flatten(ctx, draft)
		}
		return cmp.Or(err, p.Note(ctx, draft, noteDeep, strconv.Itoa(moves)))
	})
}

// inherit gives the host the disks that an instance has on a lost host, if the pool has them. Images of
// other hosts are stale, whatever their numbers.
func (p *pool) inherit(ctx context.Context, id, lostHostID string) error {
	left, err := p.leftBy(ctx, id, lostHostID)
	for _, role := range exportedRoles {
		if err == nil && left[role] != "" {
			err = p.succeed(ctx, id, role, left[role], false)
		}
	}
	return err
}

// leftBy returns the newest image of each disk of an instance that a lost host has used.
func (p *pool) leftBy(ctx context.Context, id, lostHostID string) (map[domain.Role]string, error) {
	all, err := p.List(ctx, id+"_")
	if err != nil {
		return nil, err
	}
	left := map[domain.Role]string{}
	for _, role := range exportedRoles {
		highest := 0
		for _, image := range all {
			n, err := strconv.Atoi(strings.TrimPrefix(image, imagePrefix(id, role)))
			if err != nil || n <= highest {
				continue
			}
			notes, err := p.Notes(ctx, image)
			if err != nil {
				return nil, err
			}
			if notes[noteHost+notes[noteAgent+lostHostID]] != "" {
				left[role], highest = image, n
			}
		}
	}
	return left, nil
}

// sign notes the cluster's id of the host with the disks of an instance, for inherit. p may be nil.
func (p *pool) sign(ctx context.Context, spec *driver.InstanceSpec) error {
	if spec.HostID == "" {
		return nil
	}
	err := p.each(spec.InstanceID, exportedRoles, func(image string) error {
		return p.Note(ctx, image, noteAgent+spec.HostID, p.hostID)
	})
	return fileError(describe("note the host in the disks of", spec.InstanceID), err)
}

// share gives the host the disk of a guest that is going to arrive by a live migration.
func (p *pool) share(ctx context.Context, id string, role domain.Role, number int) error {
	image := fmt.Sprint(imagePrefix(id, role), number)
	if err := p.checkHostID(ctx, image); err != nil {
		return err
	}
	if err := p.Note(ctx, image, noteHost+p.hostID, hostname()); err != nil {
		return err
	}
	return writeNumber(p.folder(id), role, number)
}

// checkHostID refuses an image of another host that has the id of this one, as a copy of a machine
// has. Each of the two would remove the disks of the other.
func (p *pool) checkHostID(ctx context.Context, image string) error {
	notes, err := p.Notes(ctx, image)
	if other := notes[noteHost+p.hostID]; other != "" && other != hostname() {
		return conflict("host %s has the same file host-id in its state_dir; remove it on a host without instances, "+
			"and restart its driver", other)
	}
	return err
}

func hostsOf(notes map[string]string) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(notes)), func(key string) bool {
		return !strings.HasPrefix(key, noteHost)
	})
}

// leave ends the host's use of an image, and removes it if no other host has it. Of two hosts that leave
// at once, at least one sees that the other has left.
func (p *pool) leave(ctx context.Context, image string) error {
	_, maker, isDraft := strings.Cut(image, "_new.")
	if isDraft && maker != p.hostID {
		return nil
	}
	if err := p.Note(ctx, image, noteHost+p.hostID, ""); err != nil {
		return err
	}
	notes, err := p.Notes(ctx, image)
	if disktool.IsMissing(err) {
		return nil
	}
	if err != nil || len(hostsOf(notes)) > 0 && !isDraft {
		return err
	}
	if err := p.Remove(ctx, image); err != nil || notes[noteBase] == "" {
		return err
	}
	return p.dropBase(ctx, notes[noteBase])
}

// leaveRemnant is leave for an image that no folder of the host names.
func (p *pool) leaveRemnant(ctx context.Context, image string) error {
	switch err := p.checkHostID(ctx, image); {
	case isKind(err, driver.KindConflict) || disktool.IsMissing(err):
		return nil
	case err != nil:
		return err
	}
	return p.leave(ctx, image)
}

// release leaves the remnants whose names begin with a prefix.
func (p *pool) release(ctx context.Context, prefix string) error {
	images, err := p.List(ctx, prefix)
	for _, image := range images {
		if err == nil {
			err = p.leaveRemnant(ctx, image)
		}
	}
	return err
}

// pooledError explains that a host lacks the disks of a guest that comes from another one.
func pooledError(id string, err error) error {
	if err == nil || disktool.IsMissing(err) {
		return conflict("the disks of instance %s are in a pool of Ceph that this host does not use; give both hosts "+
			"the same images_rbd_pool", id)
	}
	return err
}
