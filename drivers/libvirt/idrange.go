package libvirt

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// Each container has its own range of the host's ids, because the kernel counts keys and pipe buffers by
// user. A file in the container's folder names the range, so the range is taken as long as the disk exists.
const (
	rootIDFile = "root-id"
	// sharedRootID is root in all containers without that file, which an earlier release has made.
	sharedRootID = domain.FirstID
	firstRootID  = sharedRootID + domain.IDs
	// endOfIDs is the start of systemd's next range.
	endOfIDs = 0x7ffe_0000
	idRanges = (endOfIDs - firstRootID) / domain.IDs
)

// reservingIDs serializes reserveIDs. It is no field of host, because a call can outlast its configuration.
var reservingIDs sync.Mutex

// rootID returns the host's id of root in the folder's container.
func (f folder) rootID() (int, error) {
	text, err := plainfile.Read(f.file(rootIDFile))
	if errors.Is(err, fs.ErrNotExist) {
		return sharedRootID, nil
	}
	if err != nil {
		return 0, err
	}
	id, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || id < sharedRootID || id >= endOfIDs || id%domain.IDs != 0 {
		return 0, fmt.Errorf("invalid id %.20q in %s (want the owner of the container's root directory)", text,
			f.file(rootIDFile))
	}
	return id, nil
}

// reserveIDs gives a container its own range, unless it has one, and returns the first id. The container
// must have no root disk, whose files would keep their owners.
func reserveIDs(instancesDir, instanceID string) (int, error) {
	reservingIDs.Lock()
	defer reservingIDs.Unlock()
	f := newFolder(instancesDir, instanceID)
	own, err := f.rootID()
	if err != nil || own != sharedRootID {
		return own, err
	}
	entries, err := os.ReadDir(instancesDir)
	if err != nil {
		return 0, err
	}
	taken := map[int]bool{}
	for _, entry := range entries {
		id, err := newFolder(instancesDir, entry.Name()).rootID()
		if err == nil { // one damaged folder must not stop all builds
			taken[id] = true
		}
	}
	// The lowest free range would often be that of a container just deleted, whose keys the kernel frees later.
	start := int(crc32.ChecksumIEEE([]byte(instanceID)) % idRanges)
	for i := range idRanges {
		id := firstRootID + (start+i)%idRanges*domain.IDs
		if !taken[id] {
			return id, atomicfile.Write(f.file(rootIDFile), []byte(strconv.Itoa(id)), 0o600)
		}
	}
	return 0, driver.Errorf(driver.KindExhausted, "all %d ranges of ids for containers are taken", idRanges)
}

func containerRoot(id int) fileOwner {
	return fileOwner{known: true, container: true, uid: id, gid: id}
}

// folderOwner returns the user who must enter an instance's folder: QEMU's, or the container's root.
func (h *host) folderOwner(ctx context.Context, instanceID string) (fileOwner, error) {
	_, owner, err := h.platform(ctx)
	if err != nil || !h.cfg.containers() {
		return owner, err
	}
	id, err := newFolder(h.cfg.InstancesDir, instanceID).rootID()
	if err != nil {
		return fileOwner{}, fileError(describe("read the ids of", instanceID), err)
	}
	return containerRoot(id), nil
}
