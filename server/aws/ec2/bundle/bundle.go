// Package bundle reads the images that euca-bundle-image and ec2-bundle-image make: a tar with one file,
// compressed, encrypted with AES-128-CBC, and cut into parts that a manifest lists.
package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1" //nolint:gosec // the format has it
	"encoding/hex"
	"encoding/xml"
	"errors"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxManifest is the largest manifest in bytes. It has room for thousands of parts.
const maxManifest = 1 << 20

// Manifest describes a bundle.
type Manifest struct {
	XMLName      xml.Name `xml:"manifest"`
	Architecture string   `xml:"machine_configuration>architecture"`
	KernelID     string   `xml:"machine_configuration>kernel_id"`
	RamdiskID    string   `xml:"machine_configuration>ramdisk_id"`
	Name         string   `xml:"image>name"`
	Type         string   `xml:"image>type"` // machine, kernel or ramdisk; "" is machine
	Size         int64    `xml:"image>size"` // of the file in bytes
	Key          string   `xml:"image>ec2_encrypted_key"`
	IV           string   `xml:"image>ec2_encrypted_iv"`
	Parts        []Part   `xml:"image>parts>part"`
}

// Part is a file beside the manifest.
type Part struct {
	Name   string `xml:"filename"`
	Digest string `xml:"digest"`
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// Parse reads a manifest. One that is wrong is KindInvalid.
func Parse(r io.Reader) (*Manifest, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxManifest+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxManifest {
		return nil, invalid("The manifest has more than %d KiB.", maxManifest>>10)
	}
	m := new(Manifest)
	if err := xml.Unmarshal(text, m); err != nil {
		return nil, invalid("The object is not the manifest of a bundle: %v", err)
	}
	if m.Size <= 0 || m.Key == "" || m.IV == "" || len(m.Parts) == 0 {
		return nil, invalid("The manifest needs size, ec2_encrypted_key, ec2_encrypted_iv and parts.")
	}
	seen := map[string]bool{}
	for _, p := range m.Parts { // or a small manifest could have terabytes read
		if seen[p.Name] {
			return nil, invalid("The manifest lists the part %q twice.", p.Name)
		}
		seen[p.Name] = true
	}
	return m, nil
}

// errUndecryptable is the error for all that can be wrong with the key or the decrypted data. A difference
// between them would let a caller decrypt the keys of other bundles.
var errUndecryptable = invalid("The bundle cannot be decrypted. It must be made for the certificate that " +
	"`kilonova aws certificate` prints, and have one file of the size in its manifest.")

// Open checks the digests of all parts, and returns the bundle's file. open returns a part by its name.
func (m *Manifest) Open(key *rsa.PrivateKey, open func(name string) (io.ReadCloser, error)) (io.ReadCloser, error) {
	for _, p := range m.Parts {
		one, sum := &parts{open: open, left: []Part{p}}, sha1.New() //nolint:gosec // see the import
		if _, err := io.Copy(sum, one); err != nil {
			return nil, errors.Join(err, one.Close())
		}
		if !strings.EqualFold(hex.EncodeToString(sum.Sum(nil)), strings.TrimSpace(p.Digest)) {
			return nil, invalid("The part %q does not have the digest in the manifest.", p.Name)
		}
	}
	f := &file{parts: &parts{open: open, left: m.Parts}}
	block, _ := aes.NewCipher(unwrap(key, m.Key)) // its size is right
	var err error
	if f.zip, err = gzip.NewReader(&decrypter{r: f.parts,
		mode: cipher.NewCBCDecrypter(block, unwrap(key, m.IV))}); err == nil {
		f.zip.Multistream(false) // the cipher's padding follows
		f.tar = tar.NewReader(f.zip)
		if h, err := f.tar.Next(); err == nil && h.Size == m.Size &&
			(h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeGNUSparse) {
			return f, nil
		}
	}
	return nil, errors.Join(f.failure(), f.Close())
}

// unwrap returns the 16 bytes whose hexadecimal digits are encrypted for key. For anything else it returns
// random ones, which fail later like a wrong key.
func unwrap(key *rsa.PrivateKey, text string) []byte {
	secret := make([]byte, aes.BlockSize)
	rand.Read(secret)
	digits := hex.AppendEncode(nil, secret)
	wrapped, _ := hex.DecodeString(strings.TrimSpace(text))
	//lint:ignore SA1019 the format has this padding, and the function is the one that hides its errors
	_ = rsa.DecryptPKCS1v15SessionKey(nil, key, wrapped, digits)
	_, _ = hex.Decode(secret, digits)
	return secret
}

// file reads the tar's file, and at its end checks that nothing follows.
type file struct {
	*parts
	zip *gzip.Reader
	tar *tar.Reader
}

// maxTail is more than the zeros with which any tar ends.
const maxTail = 1 << 20

func (f *file) Read(p []byte) (int, error) {
	n, err := f.tar.Read(p)
	if err == io.EOF {
		tail, tailErr := io.ReadAll(io.LimitReader(f.zip, maxTail)) // which verifies gzip's checksum
		if tailErr == nil && len(tail) < maxTail && len(bytes.Trim(tail, "\x00")) == 0 {
			return n, io.EOF
		}
	}
	if err != nil {
		return 0, f.failure()
	}
	return n, nil
}

func (f *file) failure() error {
	if f.parts.err != nil {
		return f.parts.err
	}
	return errUndecryptable
}

// parts reads one part after the other.
type parts struct {
	open    func(name string) (io.ReadCloser, error)
	left    []Part
	current io.ReadCloser
	err     error // of the store
}

func (p *parts) Read(b []byte) (n int, err error) {
	for n == 0 && p.err == nil {
		if p.current == nil {
			if len(p.left) == 0 {
				return 0, io.EOF
			}
			p.current, p.err = p.open(p.left[0].Name)
			p.left = p.left[1:]
		} else if n, p.err = p.current.Read(b); p.err == io.EOF {
			p.err = p.Close()
		}
	}
	return n, p.err
}

func (p *parts) Close() (err error) {
	if p.current != nil {
		err, p.current = p.current.Close(), nil
	}
	return err
}

// chunk is how many bytes are decrypted at a time.
const chunk = 64 << 10

type decrypter struct {
	r      io.Reader
	mode   cipher.BlockMode
	buffer [chunk]byte
	ready  []byte
}

func (d *decrypter) Read(p []byte) (int, error) {
	if len(d.ready) == 0 {
		n, err := io.ReadFull(d.r, d.buffer[:])
		if d.ready = d.buffer[:n-n%aes.BlockSize]; len(d.ready) == 0 {
			return 0, err
		}
		d.mode.CryptBlocks(d.ready, d.ready)
	}
	n := copy(p, d.ready)
	d.ready = d.ready[n:]
	return n, nil
}
