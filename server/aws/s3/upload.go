package s3

import (
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // an ETag is an MD5
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// UploadPath names a multipart upload.
type UploadPath struct {
	Path
	ID        string
	Encrypted bool // the request expects that of the upload
}

// Upload is a multipart upload with its bucket.
type Upload struct {
	*objects.Upload
	Bucket *objects.Bucket
}

func (u Upload) ref() objects.UploadRef {
	return objects.UploadRef{Bucket: u.Bucket.Ref(), Key: u.Key, ID: u.ID}
}

func uploadIn(r state.Reader, c policy.Caller, a Access, p UploadPath) (u Upload, err error) {
	if u.Bucket, err = bucketIn(r, c, a, p.Bucket); err != nil {
		return Upload{}, err
	}
	if u.Upload = objects.GetUpload(r, u.Bucket, p.Key, p.ID); u.Upload == nil {
		return u, objects.ErrNoUpload
	}
	if p.Encrypted && !u.Encrypted {
		return u, invalid("InvalidRequest", "The upload was begun without encryption.")
	}
	return u, nil
}

// CreateUpload begins a multipart upload, whose parts get a kind of checksum.
func (s *Service) CreateUpload(ctx context.Context, c policy.Caller, t Target, kind objects.Checksum) (Upload, error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return Upload{}, err
	}
	b, properties, err := prepare(r, c, t)
	if err = cmp.Or(err, CheckAlgorithm(kind.Algorithm)); err != nil {
		return Upload{}, err
	}
	if kind.Composite && kind.Algorithm == "CRC64NVME" ||
		!kind.Composite && kind.Algorithm != "" && algorithms[kind.Algorithm].polynomial == 0 {
		return Upload{}, invalid("InvalidRequest", "The checksum type cannot be used with %s.", kind.Algorithm)
	}
	u := objects.Upload{Properties: properties, Key: t.Key, ID: nomadlike.NewOrderedHexID(), CreatedAt: s.now(),
		Checksum: kind}
	_, err = objects.UploadCreate.Propose(ctx, s.core, &objects.UploadCreateRequest{Bucket: b.Ref(), Upload: u,
		Limits: s.Limits})
	return Upload{&u, b}, err
}

// CheckPartNumber refuses a number that no part can have.
func CheckPartNumber(number int) error {
	if number < 1 || number > MaxParts {
		return invalid("InvalidArgument", "Part number must be an integer between 1 and %d, inclusive", MaxParts)
	}
	return nil
}

// partFor checks a part of size bytes, and returns its upload.
func (s *Service) partFor(r state.Reader, c policy.Caller, p UploadPath, number int, size int64) (Upload, error) {
	u, err := uploadIn(r, c, Write, p)
	if err != nil {
		return u, err
	}
	if err := CheckPartNumber(number); err != nil {
		return u, err
	}
	more := objects.Amount{Objects: 1, Bytes: min(size, MaxSize)}
	return u, s.Limits.Check(r, u.Bucket.ProjectID, more.Minus(objects.GetPart(r, u.Upload, number).Amount()))
}

// addPart returns the function that commits a part, and fills it in.
func (s *Service) addPart(ctx context.Context, u Upload, part *objects.Part,
	fresh bool) func(Data, objects.Piece) error {
	return func(d Data, piece objects.Piece) error {
		part.Blob, part.Size, part.ETag, part.Checksum, part.Modified = piece.Blob, d.Size, d.ETag, d.Checksum, s.now()
		part.Key = piece.Key
		_, err := objects.PartPut.Propose(ctx, s.core, &objects.PartRequest{Upload: u.ref(), Part: *part, Fresh: fresh,
			Limits: s.Limits})
		return err
	}
}

// PutPart stores a part. It checks what it can before it reads the body.
func (s *Service) PutPart(ctx context.Context, c policy.Caller, p UploadPath, number int,
	body *Body) (*objects.Part, error) {
	r, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	u, err := s.partFor(r, c, p, number, body.Size)
	if err != nil {
		return nil, err
	}
	want := u.Checksum.Algorithm
	if body.Algorithm = cmp.Or(body.Algorithm, want); want != "" && body.Algorithm != want {
		return nil, invalid("InvalidRequest", "The upload has the checksum %s, and the part has %s.", want,
			body.Algorithm)
	}
	part := &objects.Part{Number: number}
	return part, s.receive(ctx, c, u.Bucket, body, u.Encrypted, s.addPart(ctx, u, part, true))
}

// CopyPart makes a part of a range of an object. It refers to the data if the range is a whole piece. Otherwise
// it copies the bytes, so that a small part cannot keep a large blob on the disks. The part is encrypted if its
// upload or its source is.
func (s *Service) CopyPart(ctx context.Context, c policy.Caller, p UploadPath, number int, source Path,
	choose Select) (*objects.Part, error) {
	part := &objects.Part{Number: number}
	return fsm.Retry(ctx, s.core, func(r state.Reader) (*objects.Part, error) {
		if _, err := uploadIn(r, c, Write, p); err != nil {
			return nil, err
		}
		from, err := sourceIn(r, c, source)
		if err != nil {
			return nil, err
		}
		chosen, err := choose(from)
		if err != nil {
			return nil, err
		}
		u, err := s.partFor(r, c, p, number, chosen.Length)
		if err != nil {
			return nil, err
		}
		encrypt := u.Encrypted || from.Encrypted
		var offset int64
		for _, piece := range from.Pieces {
			if (Range{offset, piece.Size}) == chosen && encrypt == from.Encrypted {
				d, err := s.digest(ctx, from, chosen, u.Checksum.Algorithm)
				if err != nil {
					return nil, err
				}
				return part, s.addPart(ctx, u, part, false)(d, piece)
			}
			offset += piece.Size
		}
		data, err := s.store.Open(ctx, from.Pieces, chosen.Offset, chosen.Length)
		if err != nil {
			return nil, err
		}
		defer data.Close()
		body := &Body{Reader: data, Size: chosen.Length, Algorithm: u.Checksum.Algorithm}
		return part, s.receive(ctx, c, u.Bucket, body, encrypt, s.addPart(ctx, u, part, true))
	})
}

// Parts returns at most so many parts with numbers above after, and whether there are more.
func (s *Service) Parts(ctx context.Context, c policy.Caller, p UploadPath, after, most int) (u Upload,
	parts []*objects.Part, more bool, err error) {
	r, err := s.core.Read(ctx)
	if err == nil {
		u, err = uploadIn(r, c, Access{RuleRead, objects.Write}, p)
	}
	if err != nil {
		return u, nil, false, err
	}
	for part := range objects.PartsFrom(r, u.Upload, min(after, MaxParts)+1) {
		if len(parts) == most {
			return u, parts, true, nil
		}
		parts = append(parts, part)
	}
	return u, parts, false, nil
}

// Completion is what a client says about the object that an upload becomes.
type Completion struct {
	Parts     []objects.Part   // with Number, ETag and, if the client has one, Checksum
	Checksum  objects.Checksum // or zero
	Composite *bool
	Size      *int64
	If        objects.Condition
}

// CompleteUpload makes an object of some parts, and discards the others. A repetition returns the same object.
func (s *Service) CompleteUpload(ctx context.Context, c policy.Caller, p UploadPath, want Completion) (Object, error) {
	return fsm.Retry(ctx, s.core, func(r state.Reader) (Object, error) {
		u, err := uploadIn(r, c, Write, p)
		if err != nil && u.Bucket != nil {
			if o := completed(r, u.Bucket, p); o != nil && o.ETag == etagOf(want.Parts) {
				return Object{o, u.Bucket}, nil
			}
		}
		if err != nil {
			return Object{}, err
		}
		o, err := assemble(r, u, want)
		if err != nil {
			return Object{}, err
		}
		req := &objects.CompleteRequest{Upload: u.ref(), Index: u.ModifyIndex, ETag: o.ETag, Checksum: o.Checksum,
			If: want.If, Now: s.now()}
		for _, part := range want.Parts {
			req.Numbers = append(req.Numbers, part.Number)
		}
		o.Modified = req.Now
		result, err := objects.UploadComplete.Propose(ctx, s.core, req)
		o.VersionID = result.VersionID
		return Object{o, u.Bucket}, err
	})
}

// completed returns the version that an upload has become, or nil.
func completed(r state.Reader, b *objects.Bucket, p UploadPath) *objects.Object {
	for o := range objects.VersionsFrom(r, b, p.Key) {
		if o.Key != p.Key {
			break
		}
		if o.UploadID == p.ID && (o.Encrypted || !p.Encrypted) {
			return o
		}
	}
	return nil
}

// etagOf returns the ETag of an object of these parts.
func etagOf(parts []objects.Part) string {
	all := md5.New() //nolint:gosec // as above
	for _, p := range parts {
		sum, _ := hex.DecodeString(p.ETag) // no stored part has an invalid one
		all.Write(sum)
	}
	return fmt.Sprintf("%x-%d", all.Sum(nil), len(parts))
}

// assemble checks a completion, and returns the object without its pieces.
func assemble(r state.Reader, u Upload, want Completion) (*objects.Object, error) {
	if len(want.Parts) == 0 {
		return nil, invalid("MalformedXML", "You must specify at least one part.")
	}
	o := &objects.Object{Properties: u.Properties, Key: u.Key}
	var parts []*objects.Part
	for i, named := range want.Parts {
		if i > 0 && named.Number <= want.Parts[i-1].Number {
			return nil, invalid("InvalidPartOrder", "The list of parts was not in ascending order.")
		}
	}
	for i, named := range want.Parts {
		part := objects.GetPart(r, u.Upload, named.Number)
		switch {
		case part == nil || part.ETag != named.ETag || named.Checksum.Value != "" && named.Checksum != part.Checksum:
			return nil, invalid("InvalidPart", "Part %d was not uploaded, or has another ETag or checksum.",
				named.Number)
		case part.Size < MinPartSize && i < len(want.Parts)-1:
			return nil, invalid("EntityTooSmall", "Part %d has %d bytes. All but the last need %d MiB.", part.Number,
				part.Size, MinPartSize>>20)
		}
		parts, o.Size = append(parts, part), o.Size+part.Size
	}
	o.ETag, o.Checksum = etagOf(want.Parts), combine(u.Checksum, parts)
	withoutCount := func(c objects.Checksum) string { return c.Algorithm + strings.Split(c.Value, "-")[0] }
	switch {
	case want.Size != nil && *want.Size != o.Size:
		return nil, invalid("InvalidRequest", "The parts have %d bytes, not %d.", o.Size, *want.Size)
	case want.Composite != nil && *want.Composite != o.Checksum.Composite:
		return nil, invalid("BadDigest", "The checksum type differs from that of the upload.")
	case want.Checksum.Value != "" && withoutCount(want.Checksum) != withoutCount(o.Checksum):
		return nil, badChecksum(want.Checksum.Algorithm)
	}
	return o, nil
}

// AbortUpload discards an upload with its parts.
func (s *Service) AbortUpload(ctx context.Context, c policy.Caller, p UploadPath) error {
	r, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	u, err := uploadIn(r, c, Write, p)
	if err == nil {
		_, err = objects.UploadAbort.Propose(ctx, s.core, new(u.ref()))
	}
	return err
}
