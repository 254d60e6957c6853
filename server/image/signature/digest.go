package signature

import (
	"context"
	"crypto"
	_ "crypto/sha256" // for crypto.Hash
	"crypto/sha512"
	"encoding/hex"
	"io"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Source has the data of images.
type Source interface {
	// Data returns that of an active image, without asking who reads it.
	Data(ctx context.Context, img *images.Image) (io.ReadCloser, error)
}

const (
	maxDigests  = 4096
	maxReads    = 4 // at once, and one for each project
	readTimeout = time.Hour
	// waitTimeout is how long a request waits for a read, which goes on without it.
	waitTimeout = 20 * time.Second
)

type hurryKey struct{}

// InAHurry returns a context in which Verify hardly waits for the reading of an image.
func InAHurry(ctx context.Context) context.Context { return context.WithValue(ctx, hurryKey{}, true) }

// digests computes hashes of images. The state has only their SHA-512, for which hosts check the data.
type digests struct {
	source  Source
	known   *lru.Cache[string, []byte] // by hash function and SHA-512
	flights singleflight.Group
	reads   chan struct{} // has an element for each that runs
	turns   sync.Map      // a *sync.Mutex for each project that has had an image read
}

func newDigests(source Source) *digests {
	known, _ := lru.New[string, []byte](maxDigests) // fails only for a size below 1
	return &digests{source: source, known: known, reads: make(chan struct{}, maxReads)}
}

func (d *digests) of(ctx context.Context, img *images.Image, hash crypto.Hash) ([]byte, error) {
	switch {
	case img.Size == 0: // it only lists snapshots of volumes
		return hash.New().Sum(nil), nil
	case img.SHA512 == "":
		return nil, invalid("Signature verification for the image %s failed: it has no SHA-512.", img.ID)
	case hash == crypto.SHA512:
		return hex.DecodeString(img.SHA512)
	}
	key := hash.String() + img.SHA512
	if digest, found := d.known.Get(key); found {
		return digest, nil
	}
	result := d.flights.DoChan(key+string(img.ID), func() (any, error) {
		digest, err := d.read(context.WithoutCancel(ctx), img, hash)
		if err == nil {
			d.known.Add(key, digest)
		}
		return digest, err
	})
	patience := waitTimeout
	if ctx.Value(hurryKey{}) != nil {
		patience = time.Second / 10
	}
	select {
	case r := <-result:
		return r.Val.([]byte), r.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(patience):
		return nil, structs.Errorf(structs.KindUnavailable, "The signature of image %s is being verified. Try again.",
			img.ID)
	}
}

func (d *digests) read(ctx context.Context, img *images.Image, hash crypto.Hash) ([]byte, error) {
	turn, _ := d.turns.LoadOrStore(img.ProjectID, new(sync.Mutex))
	turn.(*sync.Mutex).Lock()
	defer turn.(*sync.Mutex).Unlock()
	d.reads <- struct{}{}
	defer func() { <-d.reads }()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	wanted, recorded := hash.New(), sha512.New()
	data, err := d.source.Data(ctx, img)
	if err == nil {
		defer data.Close()
		_, err = io.Copy(io.MultiWriter(wanted, recorded), data)
	}
	if err != nil || hex.EncodeToString(recorded.Sum(nil)) != img.SHA512 {
		return nil, structs.Errorf(structs.KindUnavailable, "The data of image %s cannot be read to verify its "+
			"signature.", img.ID)
	}
	return wanted.Sum(nil), nil
}
