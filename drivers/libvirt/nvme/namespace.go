package nvme

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// namespaceEntry matches a namespace below a controller: nvme1n2, or nvme0c1n2 for one path of nvme0n2.
var namespaceEntry = lazyregexp.New(`^(nvme\d+)(?:c\d+)?(n\d+)$`)

// devices returns the block devices of the namespaces of a controller.
func devices(controller string) (names []string) {
	entries, _ := os.ReadDir(controller) // the kernel may have removed it
	for _, e := range entries {
		if parts := namespaceEntry().FindStringSubmatch(e.Name()); parts != nil {
			names = append(names, parts[1]+parts[2])
		}
	}
	return names
}

// block returns the directory of a block device in sysfs.
func (i *Initiator) block(device string) string { return filepath.Join(i.Root, "sys/block", device) }

// find returns the block device of a volume.
func (i *Initiator) find(ctx context.Context, paths []path, v *driver.NVMeVolume) (string, error) {
	attribute, want := "nsid", strconv.Itoa(int(v.NSID))
	if v.UUID != "" {
		attribute, want = "uuid", v.UUID
	} else if v.NGUID != "" {
		attribute, want = "nguid", v.NGUID
	}
	for _, p := range paths {
		controller := i.controller(p.route)
		if controller == "" || unit.Read(controller, "state") != "live" {
			continue
		}
		for _, device := range devices(controller) {
			if unit.Read(i.block(device), attribute) == want {
				return device, i.checkCurrent(ctx, controller, device)
			}
		}
	}
	return "", fmt.Errorf("the subsystem %s shows this host no namespace with the %s %s", v.NQN, attribute, want)
}

// checkCurrent asks the target whether the kernel's view of a device is still true. Requests carry only the
// number of a namespace, which the target may have given to another volume since the kernel's last scan.
func (i *Initiator) checkCurrent(ctx context.Context, controller, device string) error {
	dir := i.block(device)
	ask := func(command string) ([]byte, error) {
		return i.Run(ctx, "nvme", command, "/dev/"+filepath.Base(controller), "--namespace-id="+unit.Read(dir, "nsid"),
			"--output-format=json")
	}
	descriptors, err := ask("ns-descs")
	identity, identityErr := ask("id-ns")
	if err := cmp.Or(err, identityErr); err != nil {
		return err
	}
	// The kernel and the versions of nvme-cli separate the digits in different ways.
	digits := strings.NewReplacer("-", "", " ", "").Replace
	known := strings.Fields(digits(unit.Read(dir, "uuid") + "\n" + unit.Read(dir, "nguid") + "\n" + unit.Read(dir, "eui")))
	current := func(id string) bool { return strings.Contains(digits(string(descriptors)), id) }
	if len(known) > 0 && !slices.ContainsFunc(known, current) {
		return fmt.Errorf("the target has given the number of %s to another namespace", device)
	}
	var namespace struct {
		Blocks int64 `json:"nsze"`
	}
	if err := json.Unmarshal(identity, &namespace); err != nil {
		return fmt.Errorf("read the output of nvme id-ns: %w", err)
	}
	blockSize, _ := strconv.ParseInt(unit.Read(dir, "queue/logical_block_size"), 10, 64)
	if size := namespace.Blocks * blockSize; size == 0 || size != unit.Bytes(dir) {
		return fmt.Errorf("%s has %d bytes, but its namespace has %d", device, unit.Bytes(dir), size)
	}
	return nil
}

// claimed reports whether a device or one of its partitions is mounted, or is part of another device.
func (i *Initiator) claimed(device string) bool {
	file, err := os.OpenFile(filepath.Join(i.Root, "dev", device), os.O_RDONLY|os.O_EXCL, 0)
	if err == nil {
		file.Close()
	}
	return errors.Is(err, syscall.EBUSY)
}
