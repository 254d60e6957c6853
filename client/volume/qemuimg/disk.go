package qemuimg

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const secretID = "passphrase"

// Node is a block node with its children, in the form of QEMU's BlockdevOptions.
type Node map[string]any

// String returns the node as JSON.
func (n Node) String() string {
	text, err := json.Marshal(map[string]any(n))
	if err != nil {
		panic(err) // nodes consist of strings, numbers and nodes
	}
	return string(text)
}

func (n Node) name() string { return "json:" + n.String() }

func (n Node) driver() string {
	name, _ := n["driver"].(string)
	return name
}

// Disk is a node and, if it is encrypted, its passphrase.
type Disk struct {
	Node       Node
	Passphrase []byte
	// Env has the variables, as NAME=value, that a program needs to open the node.
	Env []string

	foreign string // path of a qcow2 file that others have made
}

// Foreign marks the disk in a qcow2 file as one that others have made. In Copy and Size only a confined program
// parses it.
func (d Disk) Foreign(path string) Disk {
	d.foreign = path
	return d
}

// Decrypted returns the payload of a disk in the LUKS format.
func (d Disk) Decrypted(passphrase []byte) Disk {
	luks := Node{"driver": "luks", "key-secret": secretID, "file": d.Node}
	return Disk{Node: luks, Passphrase: passphrase, Env: d.Env}
}

// Image returns the disk in a file of format raw or qcow2. A file that refers to others is
// KindInvalid.
func Image(path, format string) (Disk, error) {
	if err := checkFormat(format); err != nil {
		return Disk{}, err
	}
	node := Node{"driver": format, "file": Node{"driver": "file", "filename": path}}
	f, err := os.Open(path)
	if err != nil {
		return Disk{}, structs.Errorf(structs.KindNotFound, "cannot open the image: %w", err)
	}
	defer func() { _ = f.Close() }()
	if format == "qcow2" {
		node["backing"] = nil
		h, err := ReadHeader(f)
		if err != nil {
			return Disk{}, err
		}
		if h.BackingOffset != 0 {
			return Disk{}, structs.Errorf(structs.KindInvalid, "the image has a backing file, which is not allowed")
		}
	}
	return Disk{Node: node}, nil
}

// UserImage is Image for a file that a user has made. See Foreign.
func UserImage(path, format string) (Disk, error) {
	d, err := Image(path, format)
	if format != "raw" {
		d = d.Foreign(path)
	}
	return d, err
}

func checkFormat(format string) error {
	if format != "raw" && format != "qcow2" {
		return structs.Errorf(structs.KindInvalid, "invalid image format %q (want raw or qcow2)", format)
	}
	return nil
}

// Header is the beginning of a qcow2 file.
type Header struct {
	Magic         [4]byte
	Version       uint32
	BackingOffset uint64
	BackingLength uint32
	ClusterBits   uint32
	Size          int64
	Encryption    uint32
	TableEntries  uint32 // of the L1 table
	TableOffset   int64
	_             [24]byte
	Incompatible  uint64 // feature bits, since version 3
}

// Subclusters is the bit of Header.Incompatible that a file of CreateOverlay has.
const Subclusters = 1 << 4

// ReadHeader reads the header of a qcow2 file. Other formats, encrypted files and files with their
// data in another file are KindInvalid.
func ReadHeader(r io.Reader) (*Header, error) {
	const externalData = 1 << 2
	h := &Header{}
	switch err := binary.Read(r, binary.BigEndian, h); {
	case err != nil || string(h.Magic[:]) != "QFI\xfb":
		return nil, structs.Errorf(structs.KindInvalid, "the image does not have the format qcow2")
	case h.Encryption != 0:
		return nil, structs.Errorf(structs.KindInvalid, "the qcow2 image is encrypted, which is not supported")
	case h.Version > 2 && h.Incompatible&externalData != 0:
		return nil, structs.Errorf(structs.KindInvalid, "the image has a data file, which is not allowed")
	}
	return h, nil
}

// DiskOf returns the disk of a volume of kind file, block or nbd.
func DiskOf(v *driver.Volume) (d Disk, err error) {
	switch v.Kind() {
	case driver.VolumeFile:
		d, err = Image(v.File.Path, v.File.Format)
	case driver.VolumeBlock:
		d.Node = Node{"driver": "raw", "file": Node{"driver": "host_device", "filename": v.Block.Path}}
	case driver.VolumeNBD:
		d.Node, err = nbdNode(v.NBD)
	default:
		err = structs.Errorf(structs.KindNotSupported, "cannot copy a volume of kind %q (want file, block or nbd)",
			v.Kind())
	}
	if v.Encryption != nil {
		d = d.Decrypted(v.Encryption.Passphrase)
	}
	return d, err
}

func nbdNode(v *driver.NBDVolume) (Node, error) {
	server := Node{"type": "unix", "path": v.Socket}
	if v.Socket == "" {
		host, port, err := net.SplitHostPort(v.Address)
		if err != nil {
			return nil, structs.Errorf(structs.KindInvalid, "invalid NBD address: %w", err)
		}
		server = Node{"type": "inet", "host": host, "port": port}
	}
	// A store may replace its server during the copy.
	nbd := Node{"driver": "nbd", "server": server, "export": v.Export, "reconnect-delay": 60}
	return Node{"driver": "raw", "file": nbd}, nil
}
