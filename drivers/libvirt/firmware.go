package libvirt

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxFirmwareFile is the size of the largest file of UEFI variables, that of aarch64.
const maxFirmwareFile = 64 * mib

// firmware is where a guest has the state of its firmware.
//
// In a driver.Firmware, UEFIVariables is the file of the variables, compressed with gzip; the plain file
// is accepted, too. TPMState is a JSON object with the files of swtpm, by their names in an export.
type firmware struct {
	host       *host
	guest      *guest
	variables  string // path; "" without such a file
	tpmVersion string // one of tpmVersions; "" without a TPM
}

// firmwareState is a decoded driver.Firmware.
type firmwareState struct {
	variables []byte
	tpm       map[string][]byte // by the name of the file
}

func (h *host) firmwareOf(ctx context.Context, g *guest) (*firmware, error) {
	d, err := h.liveXML(ctx, g)
	if err != nil {
		return nil, err
	}
	f := &firmware{host: h, guest: g}
	if nvram := d.OS.NVRam; nvram != nil {
		f.variables = cmp.Or(pathOf(nvram.Source), strings.TrimSpace(nvram.NVRam))
	}
	for _, tpm := range d.Devices.TPMs {
		if tpm.Backend != nil && tpm.Backend.Emulator != nil {
			f.tpmVersion = "tpm" + strings.TrimSuffix(cmp.Or(tpm.Backend.Emulator.Version, "2.0"), ".0")
		}
	}
	return f, nil
}

func (f *firmware) read() (state driver.Firmware, err error) {
	variables, err := readState(f.variables)
	if err != nil {
		return state, err
	}
	if len(variables) > 0 {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(variables) // a buffer does not fail
		_ = w.Close()
		state.UEFIVariables = packed.Bytes()
	}
	if f.tpmVersion == "" {
		return state, nil
	}
	paths, err := f.host.tpmFiles(f.guest)
	files := map[string][]byte{}
	for name, path := range paths {
		content, readErr := readState(path)
		err = errors.Join(err, readErr)
		if len(content) > 0 && strings.HasPrefix(name, f.tpmPrefix()) {
			files[name] = content
		}
	}
	if err == nil && len(files) > 0 {
		state.TPMState, err = json.Marshal(files)
	}
	return state, err
}

func (f *firmware) tpmPrefix() string { return tpmPrefix + f.tpmVersion + "-" }

// readState returns the content of a regular file, or nil if there is none. It follows no link, because
// QEMU or swtpm can write the directory.
func readState(path string) ([]byte, error) {
	named, err := os.Lstat(path)
	if err != nil || !named.Mode().IsRegular() {
		return nil, ignoreMissing(err)
	}
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	file, err := dir.Open(filepath.Base(path))
	if err != nil {
		return nil, ignoreMissing(err)
	}
	defer func() { _ = file.Close() }()
	return readBounded(file)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func readBounded(r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxFirmwareFile+1))
	if int64(len(content)) > maxFirmwareFile {
		return nil, invalid("a file of the firmware has more than %d MiB", maxFirmwareFile/mib)
	}
	return content, err
}

// decode returns ErrInvalid for state that the guest cannot take. given may be nil.
func (f *firmware) decode(given *driver.Firmware) (state firmwareState, err error) {
	given, id := cmp.Or(given, &driver.Firmware{}), f.guest.id
	state.variables = given.UEFIVariables
	if len(state.variables) > 0 && f.variables == "" {
		return state, invalid("instance %s has no UEFI variables", id)
	}
	if packed, err := gzip.NewReader(bytes.NewReader(state.variables)); err == nil {
		if state.variables, err = readBounded(packed); err != nil {
			return state, invalid("instance %s: invalid UEFI variables: %v", id, err)
		}
	}
	if len(given.TPMState) == 0 {
		return state, nil
	}
	if f.tpmVersion == "" {
		return state, invalid("instance %s has no TPM", id)
	}
	var files map[string][]byte
	if json.Unmarshal(given.TPMState, &files) != nil || len(files) == 0 {
		return state, invalid("instance %s: the state of the TPM is not from the libvirt driver", id)
	}
	state.tpm = map[string][]byte{}
	for name, content := range files {
		file, ok := strings.CutPrefix(name, f.tpmPrefix())
		if !ok || file != filepath.Base(file) || !filepath.IsLocal(file) || strings.HasPrefix(file, ".") {
			return state, invalid("instance %s: invalid file %q in the state of the TPM (want %sNAME)", id, name,
				f.tpmPrefix())
		}
		state.tpm[file] = content
	}
	return state, nil
}

// write replaces the parts that state has. libvirt makes new ones at a start only if they are missing.
func (f *firmware) write(ctx context.Context, state firmwareState) error {
	if len(state.variables) > 0 {
		_, owner, err := f.host.platform(ctx)
		if err != nil {
			return err
		}
		if err := cmp.Or(atomicfile.Write(f.variables, state.variables, 0o600), owner.take(f.variables)); err != nil {
			return err
		}
	}
	if len(state.tpm) == 0 {
		return nil
	}
	dir := filepath.Join(f.host.cfg.TPMStateDir, f.guest.id, f.tpmVersion)
	err := cmp.Or(os.RemoveAll(dir), os.MkdirAll(dir, 0o711))
	for name, content := range state.tpm {
		if err == nil {
			err = atomicfile.Write(filepath.Join(dir, name), content, 0o600)
		}
	}
	return cmp.Or(err, atomicfile.Sync(filepath.Dir(dir)), atomicfile.Sync(f.host.cfg.TPMStateDir))
}
