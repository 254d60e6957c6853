package vmsource

import (
	"archive/tar"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// member is the place of a file of an OVF package.
type member struct {
	path           string
	offset, length int64
}

// archive finds the files of an OVF package by their local, clean names. It returns fs.ErrNotExist for others.
type archive func(name string) (member, error)

// find returns the file that a descriptor names. No name leads out of the package.
func (a archive) find(href string) (member, error) {
	names := []string{href}
	if unescaped, err := url.PathUnescape(href); err == nil { // some products escape their names, others do not
		names = append(names, unescaped)
	}
	for _, name := range names {
		if !filepath.IsLocal(name) || strings.Contains(name, "://") {
			return member{}, fmt.Errorf("invalid file %.80q (want one inside of the package)", href)
		}
		found, err := a(path.Clean(name))
		if !errors.Is(err, fs.ErrNotExist) {
			return found, err
		}
	}
	return member{}, fmt.Errorf("the package's file %.80q: %w", href, fs.ErrNotExist)
}

// read calls use with the content of a file.
func (m member) read(use func(io.Reader) error) error {
	file, err := os.Open(m.path)
	if err != nil {
		return err
	}
	defer file.Close()
	return use(io.NewSectionReader(file, m.offset, m.length))
}

func (m member) text() (text []byte, err error) {
	err = m.read(func(r io.Reader) error {
		text, err = readText(r)
		return err
	})
	return text, err
}

// readOVFFolder reads a descriptor whose files are in its directory.
func readOVFFolder(descriptor string) (*Machine, error) {
	descriptor, err := filepath.EvalSymlinks(descriptor)
	if err != nil {
		return nil, err
	}
	dir := filepath.Dir(descriptor)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return readPackage(filepath.Base(descriptor), func(name string) (member, error) {
		info, err := root.Stat(name) // it refuses a link that leaves the directory
		if err != nil {
			return member{}, err
		}
		if !info.Mode().IsRegular() {
			return member{}, fmt.Errorf("%.80q is no regular file", name)
		}
		return member{path: filepath.Join(dir, name), length: info.Size()}, nil
	})
}

// maxMembers limits the files of an OVA.
const maxMembers = 1000

// readOVA reads a tar archive in place.
func readOVA(ova string) (*Machine, error) {
	members, err := listTar(ova)
	if err != nil {
		return nil, err
	}
	var descriptors []string
	for name := range members {
		// macOS adds a file ._NAME with the attributes of each.
		if strings.EqualFold(path.Ext(name), ".ovf") && !strings.HasPrefix(path.Base(name), "._") {
			descriptors = append(descriptors, name)
		}
	}
	if len(descriptors) != 1 {
		return nil, fmt.Errorf("the archive has %d files *.ovf (want one)", len(descriptors))
	}
	dir, descriptor := path.Split(descriptors[0])
	return readPackage(descriptor, func(name string) (member, error) {
		if found, ok := members[dir+name]; ok {
			return found, nil
		}
		return member{}, fs.ErrNotExist
	})
}

// listTar returns the regular files of an archive. Links are left out, so nothing follows them.
func listTar(ova string) (map[string]member, error) {
	file, err := os.Open(ova)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	members := map[string]member{}
	for reader := tar.NewReader(file); len(members) < maxMembers; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return members, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w (want a whole tar archive that is not compressed)", err)
		}
		name := path.Clean(header.Name)
		_, repeated := members[name]
		switch {
		case header.Typeflag == tar.TypeGNUSparse || header.PAXRecords["GNU.sparse.size"] != "" ||
			header.PAXRecords["GNU.sparse.major"] != "":
			return nil, fmt.Errorf("%.80q is a sparse member (want the .ovf of the unpacked archive)", name)
		case header.Typeflag != tar.TypeReg:
			continue
		case repeated:
			return nil, fmt.Errorf("the archive has %.80q twice", name)
		}
		// The reader has no buffer, so the file is at the member's data.
		offset, err := file.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		members[name] = member{path: ova, offset: offset, length: header.Size}
	}
	return nil, fmt.Errorf("the archive has too many files (want less than %d)", maxMembers)
}

func readPackage(descriptor string, files archive) (*Machine, error) {
	found, err := files(descriptor)
	if err != nil {
		return nil, err
	}
	text, err := found.text()
	if err != nil {
		return nil, err
	}
	m, err := parseOVF(text, files)
	if err != nil {
		return nil, err
	}
	sums, err := readSums(files, stem(descriptor)+".mf")
	m.verify = func(ctx context.Context) error {
		for _, s := range sums {
			if err := s.verify(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	return m, err
}

// sum is a line of a package's manifest.
type sum struct {
	member
	name, digits string
	hash         func() hash.Hash
}

var (
	sumLine = lazyregexp.New(`^([A-Za-z0-9-]+)\s*\((.+)\)\s*=\s*([0-9A-Fa-f]+)$`)
	hashes  = map[string]func() hash.Hash{"SHA1": sha1.New, "SHA256": sha256.New, "SHA2-256": sha256.New,
		"SHA512": sha512.New, "SHA2-512": sha512.New}
)

// readSums returns the lines of a package's manifest, which is optional.
func readSums(files archive, name string) (sums []sum, err error) {
	found, err := files(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	text, err := found.text()
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		parts := sumLine().FindStringSubmatch(line)
		if parts == nil || hashes[strings.ToUpper(parts[1])] == nil {
			return nil, fmt.Errorf("invalid line %d in %s (want SHA256(FILE)= DIGITS, or SHA1 or SHA512)", i+1, name)
		}
		s := sum{name: parts[2], digits: parts[3], hash: hashes[strings.ToUpper(parts[1])]}
		s.member, err = files.find(s.name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		sums = append(sums, s)
	}
	return sums, nil
}

func (s sum) verify(ctx context.Context) error {
	h := s.hash()
	err := s.read(func(r io.Reader) (err error) {
		for err == nil && ctx.Err() == nil {
			_, err = io.CopyN(h, r, 64<<20)
		}
		return err
	})
	if !errors.Is(err, io.EOF) {
		return errors.Join(err, ctx.Err())
	}
	if !strings.EqualFold(hex.EncodeToString(h.Sum(nil)), s.digits) {
		return fmt.Errorf("%.80q is damaged or was edited: it does not have the sum in the package's .mf", s.name)
	}
	return nil
}
