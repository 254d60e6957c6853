// Package unpack gives the Image service the disks of compressed files and archives, for clients that
// cannot unpack them, such as the dashboard.
package unpack

import (
	"context"
	"io"
	"net/url"
	"path"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// WithImports returns options with a new engine, whose web-download unpacks a URL that ends in #unpack or
// #unpack&checksum=SUM. A task stores the URL, so the server that continues an import does the same.
func WithImports(o image.Options) image.Options {
	o = image.New(nil, o).Options() // with the defaults
	o.Fetch = fetcher{Fetcher: o.Fetch, maxBytes: o.MaxSize}
	o.Imports = image.NewImports(o)
	return o
}

type fetcher struct {
	image.Fetcher
	maxBytes int64
}

// parseOptions reads the end of a URL. It returns nil if that is not meant for this package.
func parseOptions(address string) (url.Values, error) {
	_, fragment, _ := strings.Cut(address, "#")
	options, err := url.ParseQuery(fragment)
	if !options.Has("unpack") && !options.Has("checksum") {
		return nil, nil
	}
	sums := len(options["checksum"])
	// A misspelt or missing option must not skip the verification.
	if err != nil || !options.Has("unpack") || sums > 1 || len(options) > 1+sums {
		return nil, structs.Errorf(structs.KindInvalid, "invalid end of the URL (want #unpack or #unpack&checksum=SUM)")
	}
	return options, nil
}

// Check implements image.Fetcher.
func (f fetcher) Check(address string) error {
	if _, err := parseOptions(address); err != nil {
		return err
	}
	return f.Fetcher.Check(address)
}

// Open implements image.Fetcher.
func (f fetcher) Open(ctx context.Context, address string) (io.ReadCloser, int64, error) {
	options, err := parseOptions(address)
	if err != nil {
		return nil, 0, err
	}
	u, err := url.Parse(address)
	if err != nil || options == nil {
		return f.Fetcher.Open(ctx, address) // which also words the refusal of an invalid URL
	}
	sums := options["checksum"]
	name := path.Base(u.Path)
	o := imagefile.Options{MaxBytes: f.maxBytes}
	if len(sums) == 1 {
		o.Sum, err = f.findChecksum(ctx, sums[0], name)
	}
	if err != nil {
		return nil, 0, err
	}
	body, _, err := f.Fetcher.Open(ctx, address)
	if err != nil {
		return nil, 0, err
	}
	disk, err := imagefile.Open(ctx, &imagefile.Source{Reader: body, Name: name, FileName: name}, o)
	if err != nil {
		_ = body.Close()
		return nil, 0, err
	}
	return download{disk, body}, -1, nil
}

// findChecksum takes a sum, or the URL of a list, to which the restrictions of web-download apply too.
func (f fetcher) findChecksum(ctx context.Context, value, fileName string) (*imagefile.Checksum, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return imagefile.FindChecksum(value, fileName, func(address string) (*imagefile.Source, error) {
		if f.Check(address) != nil {
			return nil, structs.Errorf(structs.KindInvalid,
				"invalid checksum (want a sum in hexadecimal, or a URL that web-download permits)")
		}
		list, _, err := f.Fetcher.Open(ctx, address)
		if err != nil {
			return nil, structs.Errorf(structs.KindInvalid, "The list of checksums cannot be read: %w", err)
		}
		context.AfterFunc(ctx, func() { _ = list.Close() })
		return &imagefile.Source{Reader: list, Name: "the list"}, nil
	})
}

type download struct {
	*imagefile.Disk
	body io.Closer
}

// Close implements io.Closer.
func (d download) Close() error {
	d.Disk.Close()
	return d.body.Close()
}
