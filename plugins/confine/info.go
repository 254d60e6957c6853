package confine

import (
	"errors"
	"strings"
)

// Info has the fields of "qemu-img info" about the size of an image and the files that it names.
type Info struct {
	File           string `json:"filename"`
	VirtualSize    int64  `json:"virtual-size"`
	Backing        string `json:"backing-filename"`
	FormatSpecific struct {
		Data struct {
			DataFile string `json:"data-file"`
			Extents  []struct {
				File string `json:"filename"`
			} `json:"extents"`
		} `json:"data"`
	} `json:"format-specific"`
}

// CheckSelfContained refuses an image that would make QEMU open files other than its own.
func (i *Info) CheckSelfContained() error {
	if i.Backing != "" || i.FormatSpecific.Data.DataFile != "" {
		return errors.New("refers to another file as its backing or data file, which is not allowed")
	}
	for _, e := range i.FormatSpecific.Data.Extents {
		// The file of a confined program has no path, only a node that is part of the image's name.
		if node, ok := strings.CutPrefix(e.File, "json:"); e.File != i.File && !(ok && strings.Contains(i.File, node)) {
			return errors.New("has its data in another file, which is not allowed")
		}
	}
	return nil
}
