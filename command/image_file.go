package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// openImage opens a file, or stdin for "-", and returns its size, or 0 if that is unknown.
func openImage(path string, stdin io.Reader) (io.ReadCloser, int64, error) {
	if path == "-" {
		return io.NopCloser(stdin), 0, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%s is a directory (want a disk image)", path)
	}
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}

// formatHead is the number of bytes that guessFormat needs.
const formatHead = 32774

// guessFormat detects the format of a disk image from its first bytes. It returns "raw" for unknown
// data. A wrong guess is safe, because the server inspects every upload.
func guessFormat(head []byte, path string) string {
	for _, magic := range []struct {
		at     int
		text   string
		format string
	}{{0, "QFI\xfb", "qcow2"}, {0, "KDMV", "vmdk"}, {0, "# Disk DescriptorFile", "vmdk"}, {0, "vhdxfile", "vhdx"},
		{0, "conectix", "vhd"},
		{64, "\x7f\x10\xda\xbe", "vdi"}, {32769, "CD001", "iso"}} {
		if len(head) >= magic.at+len(magic.text) && bytes.HasPrefix(head[magic.at:], []byte(magic.text)) {
			return magic.format
		}
	}
	if ext := strings.ToLower(filepath.Ext(path)); ext == ".vhd" { // fixed-size ones have their magic bytes at the end
		return "vhd"
	}
	return "raw"
}
