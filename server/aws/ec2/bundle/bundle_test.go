package bundle

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"io"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/aws/ec2/bundle/bundletest"
)

func TestOpen(t *testing.T) {
	t.Parallel()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	disk := make([]byte, 200_001)
	rand.Read(disk)
	read := func(files map[string][]byte, change func(*Manifest)) ([]byte, error) {
		text := "\ufeff" + strings.ReplaceAll(string(files["disk.manifest.xml"]), "\n", "\r\n")
		m, err := Parse(strings.NewReader(text))
		require.NoError(t, err)
		change(m)
		r, err := m.Open(key, func(name string) (io.ReadCloser, error) {
			if files[name] == nil {
				return nil, fs.ErrNotExist
			}
			return io.NopCloser(bytes.NewReader(files[name])), nil
		})
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(r)
	}
	files, keep := bundletest.Make(t, &key.PublicKey, disk), func(*Manifest) {}
	got, err := read(files, keep)
	require.NoError(t, err)
	require.Equal(t, disk, got)

	for name, change := range map[string]func(*Manifest){
		"no digits": func(m *Manifest) { m.Key = "x" },
		"padding":   func(m *Manifest) { m.Key = "00" + m.Key[2:len(m.Key)-2] + "00" },
		"wrong key": func(m *Manifest) { m.Key = m.IV },
		"wrong iv":  func(m *Manifest) { m.IV = m.Key },
		"smaller":   func(m *Manifest) { m.Size-- },
		"cut":       func(m *Manifest) { m.Parts = m.Parts[:2] },
		"order":     func(m *Manifest) { m.Parts[1], m.Parts[2] = m.Parts[2], m.Parts[1] },
	} {
		_, err := read(files, change)
		require.EqualError(t, err, errUndecryptable.Error(), name)
	}
	_, err = read(bundletest.Make(t, &key.PublicKey, disk, []byte("another file")), keep)
	require.ErrorIs(t, err, errUndecryptable)
	_, err = read(files, func(m *Manifest) { m.Parts[1].Name = "other" })
	require.ErrorIs(t, err, fs.ErrNotExist)
	files["disk.part.3"][0]++
	_, err = read(files, keep)
	require.ErrorContains(t, err, `"disk.part.3" does not have the digest`)
}

// TestPartIsListedOnce keeps a manifest from having one large object read thousands of times.
func TestPartIsListedOnce(t *testing.T) {
	t.Parallel()
	_, err := Parse(strings.NewReader("<manifest><image><size>1</size><ec2_encrypted_key>k</ec2_encrypted_key>" +
		"<ec2_encrypted_iv>i</ec2_encrypted_iv><parts>" + strings.Repeat("<part><filename>a</filename></part>", 2) +
		"</parts></image></manifest>"))
	require.ErrorContains(t, err, "twice")
}

func FuzzParse(f *testing.F) {
	f.Add("<manifest><image><size>1</size><parts><part/></parts></image></manifest>")
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := Parse(strings.NewReader(text)); err == nil {
			require.Positive(t, m.Size)
		}
	})
}
