package imagefile

import (
	"io"
	"path"
	"strings"
)

// manifest compares the disk of an OVA with the sum in the archive's own .mf file.
type manifest struct {
	isOVA    bool
	lines    string
	measured []*Checksum // without a wanted sum
}

// watch returns next, and notes the descriptor and the manifest among its members.
func (f *manifest) watch(next nextMember) nextMember {
	return func() (*member, error) {
		m, err := next()
		if err != nil {
			return nil, err
		}
		switch strings.ToLower(path.Ext(m.name)) {
		case ".ovf":
			f.isOVA = true
		case ".mf":
			f.isOVA = true
			f.lines = string(m.head)
		}
		return m, nil
	}
}

// measure returns the data of a member. The manifest may follow the disk, so in an OVA it computes
// every sum that OVF allows.
func (f *manifest) measure(m *member) io.Reader {
	if !f.isOVA {
		return m.data
	}
	data := m.data
	for _, digits := range []int{40, 64, 128} {
		a := algorithms[digits]
		sum := &Checksum{Hash: a.make(), Name: a.name}
		f.measured = append(f.measured, sum)
		data = io.TeeReader(data, sum)
	}
	return data
}

// verify must be called at the end of the archive. source is the archive's name in messages.
func (f *manifest) verify(m *member, source string) error {
	for line := range strings.Lines(f.lines) {
		listed, name := parseChecksum(line)
		for _, sum := range f.measured {
			if listed != nil && name == path.Base(m.name) && listed.Name == sum.Name {
				sum.want = listed.want
				return sum.verify("the disk in " + source)
			}
		}
	}
	return nil
}
