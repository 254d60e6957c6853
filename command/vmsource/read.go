package vmsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/encoding/charmap"

	"github.com/kilonova-cloud/kilonova/internal/bom"
	"github.com/kilonova-cloud/kilonova/server/backup/extract"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// maxDescriptor limits the size of a descriptor in bytes.
const maxDescriptor = 4 << 20

// maxTags limits the tags of a descriptor in XML, each of which can take a kilobyte of memory.
const maxTags = 50_000

// Options say how far Read trusts the files.
type Options struct {
	// FollowBacking opens the backing files, data files and extents that disks name, except in an OVA or OVF.
	FollowBacking bool
	// Format is that of disk files without a descriptor; "" takes it from their headers.
	Format string
}

// IsDescriptor reports whether a source describes a machine, and is not only a disk. A directory is one of an export,
// and a pipe has libvirt's XML.
func IsDescriptor(path string) bool {
	info, err := os.Stat(path)
	if err == nil && info.Mode()&(os.ModeDir|os.ModeNamedPipe) != 0 {
		return true
	}
	switch strings.ToLower(filepath.Ext(path)) {
	case ".xml", ".conf", ".ova", ".ovf":
		return true
	}
	return false
}

// Read returns the machine of one descriptor, or one with these disk files and no other hardware. It needs
// qemu-nbd.
func Read(ctx context.Context, paths []string, o Options) (*Machine, error) {
	m, err := describe(ctx, paths, o)
	if err != nil {
		return nil, err
	}
	if err := m.checkDisks(); err != nil {
		return nil, err
	}
	for _, d := range m.Disks {
		d.follow = o.FollowBacking && !d.archived
		if err := d.measure(ctx); err != nil {
			return nil, fmt.Errorf("disk %s: %w", d.Name, err)
		}
		if d.snapshots > 0 {
			m.drop("the snapshots in %s", d.Name)
		}
	}
	m.checkVariables(ctx)
	return m, nil
}

func describe(ctx context.Context, paths []string, o Options) (m *Machine, err error) {
	path := paths[0]
	if !IsDescriptor(path) {
		return describeDisks(paths, o.Format)
	}
	if len(paths) > 1 {
		return nil, fmt.Errorf("%s describes a machine (want no further source beside it)", path)
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		m, err = readExport(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(path, extract.DomainFile), err)
		}
		return m, nil
	}
	switch strings.ToLower(filepath.Ext(path)) {
	case ".ova":
		m, err = readOVA(path)
	case ".ovf":
		m, err = readOVFFolder(path)
	case ".conf":
		m, err = readProxmox(ctx, path, runProgram)
	default:
		m, err = readLibvirt(path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// readExport reads the directory of an export. Its domain has absolute paths, at which another export may be by now.
func readExport(dir string) (*Machine, error) {
	m, err := readLibvirt(filepath.Join(dir, extract.DomainFile))
	if err != nil {
		return nil, err
	}
	for _, d := range append(slices.Clone(m.Disks), m.variables) {
		if d == nil {
			continue
		}
		path := filepath.Join(dir, filepath.Base(d.path))
		if info, err := os.Lstat(path); d.path == "" || err != nil || !info.Mode().IsRegular() {
			return nil, fmt.Errorf("the directory lacks the file of %s (want an export, or the path of the XML file)", d.Name)
		}
		d.Name, d.path = path, path
		d.archived = true
	}
	return m, m.addManifest(filepath.Join(dir, extract.ManifestFile))
}

// addManifest adds what the manifest of an export has, and its domain cannot say.
func (m *Machine) addManifest(path string) error {
	text, err := readDescriptor(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var saved target.Manifest
	if err := json.Unmarshal(text, &saved); err != nil {
		return fmt.Errorf("its %s is invalid: %w", extract.ManifestFile, err)
	}
	m.Instance.Metadata, m.Instance.Tags = saved.Instance.Metadata, saved.Instance.Tags
	for i, p := range m.Ports { // the domain has them all on one network
		for _, old := range saved.Ports {
			if strings.EqualFold(old.MAC, p.MAC) {
				m.Ports[i] = old
				m.Ports[i].NetworkName = cmp.Or(old.NetworkName, old.NetworkID)
			}
		}
	}
	if slices.ContainsFunc(saved.Disks, func(d target.Disk) bool { return d.Encrypted }) {
		m.note("The instance had encrypted disks. -volume-type can name an encrypted type.")
	}
	return nil
}

func describeDisks(paths []string, format string) (*Machine, error) {
	m := newMachine(stem(paths[0]))
	for _, path := range paths {
		if IsDescriptor(path) {
			return nil, fmt.Errorf("%s describes a machine (want no further source beside it)", path)
		}
		m.Disks = append(m.Disks, &Disk{Name: path, path: path, format: format})
	}
	return m, nil
}

// stem returns the name of a file without its directory and extension.
func stem(path string) string { return strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)) }

func readDescriptor(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return readText(file)
}

// readText returns a descriptor without a byte order mark, and as UTF-8 if it was UTF-16.
func readText(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxDescriptor+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxDescriptor {
		return nil, fmt.Errorf("the descriptor is too large (want at most %d MiB)", maxDescriptor>>20)
	}
	text, _ = bom.Decode(text)
	return text, nil
}

// decodeXML decodes a result of readText. encoding/xml expands no entities of a DTD, so it opens no file.
func decodeXML(text []byte, into any) error {
	if bytes.Count(text, []byte("<")) > maxTags {
		return fmt.Errorf("the descriptor has too many XML tags (want at most %d)", maxTags)
	}
	decoder := xml.NewDecoder(bytes.NewReader(bytes.TrimLeftFunc(text, unicode.IsSpace)))
	decoder.CharsetReader = func(label string, r io.Reader) (io.Reader, error) {
		switch strings.ToLower(label) {
		case "utf8", "utf-16", "utf-16le", "utf-16be", "us-ascii":
			return r, nil
		case "iso-8859-1", "latin1", "windows-1252":
			return charmap.Windows1252.NewDecoder().Reader(r), nil
		}
		return nil, fmt.Errorf("invalid encoding %.40q (want UTF-8, UTF-16 or ISO-8859-1)", label)
	}
	if err := decoder.Decode(into); err != nil {
		return fmt.Errorf("invalid XML: %w", err)
	}
	return nil
}

// mebibytes returns an amount of a unit of so many bytes in MiB, rounded up.
func mebibytes(amount, unit int64) (int64, error) {
	const most = 1 << 50
	if amount < 1 || amount > most/unit {
		return 0, fmt.Errorf("invalid memory of %d times %d bytes (want 1 byte to 1 PiB)", amount, unit)
	}
	return (amount*unit + 1<<20 - 1) >> 20, nil
}
