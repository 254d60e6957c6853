package vmsource

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
	"github.com/kilonova-cloud/kilonova/server/backup"
)

// Disk is a disk of a Machine. It has one of path, address and fetch, or else it is blank.
type Disk struct {
	Name string // for people
	Bus  string
	Size int64 // in bytes, as the guest sees it

	path           string // of a file or device
	offset, length int64  // of the image in an archive; length 0 is the whole file
	format         string // as QEMU names it; "" takes it from the header
	archived       bool   // it came from elsewhere, and may name no other file
	follow         bool   // it may name other files
	address        string // QEMU's name of a raw disk in the network
	// fetch downloads the disk, and calls use with that copy.
	fetch func(ctx context.Context, use func(*Disk) error) error

	info      os.FileInfo // of path, when it was examined
	whole     bool        // the image names no other file
	snapshots uint32      // inside of the image
}

// Blank reports whether the disk has no data to open.
func (d *Disk) Blank() bool { return d.path == "" && d.address == "" && d.fetch == nil }

// Open calls use with the socket of an NBD server, whose default export has the content of the disk.
func (d *Disk) Open(ctx context.Context, use func(socket string, size int64) error) error {
	sized := func(socket string) error {
		size, err := nbd.Size(ctx, "unix", socket, "")
		if err != nil {
			return err
		}
		return use(socket, size)
	}
	switch {
	case d.fetch != nil:
		return d.fetch(ctx, func(copied *Disk) error {
			if err := copied.examine(); err != nil {
				return err
			}
			return copied.Open(ctx, use)
		})
	case d.address != "":
		return confine.Share(ctx, nil, []string{"--read-only", "--format=raw", d.address}, sized)
	case d.format != inspect.Raw && d.whole:
		return confine.ExportPart(ctx, d.path, d.format, d.offset, d.paddedLength(), sized)
	}
	// Nothing parses a raw disk, and a confined program could not open the other files of an image.
	return confine.Share(ctx, nil, []string{"--read-only", confine.Name(d.node())}, sized)
}

// paddedLength includes the zeros with which tar fills the last block of a member.
func (d *Disk) paddedLength() int64 { return (d.length + 511) &^ 511 }

func (d *Disk) node() confine.Node {
	file := confine.Node{"driver": "file", "filename": d.path}
	if d.info.Mode()&os.ModeDevice != 0 {
		file["driver"] = "host_device"
	}
	// With force-share the locks neither refuse a running guest nor keep a stopped one from starting.
	node := confine.Node{"driver": d.format, "file": file, "force-share": true}
	if d.length > 0 {
		node["offset"], node["size"] = d.offset, d.paddedLength()
	}
	return node
}

// measure checks the disk, and sets its size.
func (d *Disk) measure(ctx context.Context) error {
	if d.Blank() {
		return nil
	}
	if d.path != "" {
		if err := d.examine(); err != nil {
			return err
		}
	}
	return d.Open(ctx, func(_ string, size int64) error {
		d.Size = max(d.Size, size) // a descriptor may ask for more than its image has
		return nil
	})
}

// examine reads the header of a file, and sets the format.
func (d *Disk) examine() (err error) {
	d.path, err = filepath.Abs(d.path)
	if err != nil {
		return err
	}
	d.info, err = os.Stat(d.path)
	if err != nil {
		return err
	}
	if !d.info.Mode().IsRegular() && d.info.Mode().Type() != os.ModeDevice {
		return errors.New("it is neither a file nor a block device")
	}
	if d.format == inspect.Raw { // its guest can have written any header
		return nil
	}
	file, err := os.Open(d.path)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	return d.examineHeader(io.NewSectionReader(file, d.offset, cmp.Or(d.length, size)))
}

// qemuFormats has the formats that can be imported, with their names in QEMU.
var qemuFormats = map[string]string{inspect.Raw: "raw", inspect.ISO: "raw", inspect.QCOW2: "qcow2",
	inspect.VMDK: "vmdk", inspect.VDI: "vdi", inspect.VHD: "vpc", inspect.VHDX: "vhdx"}

func (d *Disk) examineHeader(image *io.SectionReader) error {
	found, err := inspect.Inspect(image, image.Size())
	if err != nil {
		return err
	}
	head, err := io.ReadAll(io.LimitReader(image, inspect.HeadSize))
	if err != nil {
		return err
	}
	format := qemuFormats[found.Formats[0]]
	switch {
	case format == "":
		return fmt.Errorf("it has the format %s (want raw, qcow2, vmdk, vdi, vhd or vhdx)", found.Formats[0])
	case d.format != "" && format != cmp.Or(qemuFormats[d.format], d.format):
		return fmt.Errorf("it has the format %s (want the declared %.20s)", found.Formats[0], d.format)
	case found.Truncated(), found.Unsafe != "" && d.archived:
		return fmt.Errorf("it %s", found.Unsafe)
	case found.Unsafe != "" && !d.follow:
		return fmt.Errorf("it %s (want a whole image in one file, or -follow-backing if you trust the files that "+
			"`qemu-img info --backing-chain` lists)", found.Unsafe)
	case format == inspect.Raw:
		if packer := inspect.Compression(head); packer != "" {
			return fmt.Errorf("it is compressed with %s (want it unpacked)", packer)
		}
		if what, remedy := inspect.NoDisk(head); what != "" {
			return fmt.Errorf("it is %s: %s", what, remedy)
		}
		if damage := inspect.Damage(head, image.Size()); damage != "" {
			return fmt.Errorf("it %s: download or copy it again", damage)
		}
	}
	const snapshotCount = 60 // the offset in the header of qcow2
	if format == inspect.QCOW2 && len(head) >= snapshotCount+4 {
		d.snapshots = binary.BigEndian.Uint32(head[snapshotCount:])
	}
	d.format, d.whole = format, found.Unsafe == ""
	return nil
}

// changed reports whether a file was written or replaced since examine. The times of devices say nothing.
func (d *Disk) changed() bool {
	if d.info == nil || !d.info.Mode().IsRegular() {
		return false
	}
	now, err := os.Stat(d.path)
	return err != nil || !os.SameFile(now, d.info) || !now.ModTime().Equal(d.info.ModTime())
}

// checkVariables gives up UEFI variables that cannot be read, or that do not suit the firmware of hosts.
func (m *Machine) checkVariables(ctx context.Context) {
	if m.variables == nil {
		return
	}
	if _, err := m.Variables(ctx); err != nil {
		m.drop("the UEFI variables with their boot entries: %v", err)
		m.variables = nil
	}
}

// HasVariables reports whether the machine has UEFI variables that can be imported.
func (m *Machine) HasVariables() bool { return m.variables != nil }

// Variables returns the UEFI variables, compressed with gzip. The machine must have them.
func (m *Machine) Variables(ctx context.Context) ([]byte, error) {
	if m.variables.path != "" {
		if err := m.variables.examine(); err != nil {
			return nil, err
		}
	}
	store := make([]byte, backup.VariablesSize)
	err := m.variables.Open(ctx, func(socket string, size int64) error {
		conn, err := nbd.Dial(ctx, socket, "")
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Read(store[:min(size, int64(len(store)))], 0)
	})
	if err != nil {
		return nil, err
	}
	// A volume may be larger than the store, whose header has its signature and length.
	const lengthAt, signatureAt = 32, 40
	if !slices.Equal(store[signatureAt:signatureAt+4], []byte("_FVH")) ||
		binary.LittleEndian.Uint64(store[lengthAt:]) != backup.VariablesSize {
		return nil, fmt.Errorf("%s is not of OVMF's 4 MiB build", m.variables.Name)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(store) // a buffer does not fail
	_ = w.Close()
	return packed.Bytes(), nil
}
