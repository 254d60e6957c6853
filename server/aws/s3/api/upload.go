package api

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

func init() {
	define("CreateMultipartUpload", "POST /BUCKET/KEY?uploads", s3.RuleWrite, createUpload).encrypting().
		differs("An upload is aborted after 7 days.")
	define("UploadPart", "PUT /BUCKET/KEY?partNumber&uploadId", s3.RuleWrite, uploadPart).encrypting()
	define("UploadPartCopy", "PUT /BUCKET/KEY?partNumber&uploadId copy", s3.RuleWrite, copyPart).encrypting()
	define("CompleteMultipartUpload", "POST /BUCKET/KEY?uploadId", s3.RuleWrite, completeUpload).conditional().
		encrypting()
	define("AbortMultipartUpload", "DELETE /BUCKET/KEY?uploadId", s3.RuleWrite, func(c *call) (any, error) {
		return http.StatusNoContent, c.s3.AbortUpload(c.Context(), c.Caller, c.upload())
	})
	define("ListParts", "GET /BUCKET/KEY?uploadId", s3.RuleRead, listParts)
}

func (c *call) upload() s3.UploadPath {
	return s3.UploadPath{Path: c.Path, ID: c.query.Get("uploadId"), Encrypted: c.wantsEncryption()}
}

// describeUpload sets the headers that say how an upload is kept.
func (c *call) describeUpload(u s3.Upload) {
	at, rule := u.Expires()
	c.Writer.Header().Set("X-Amz-Abort-Date", httpTime(at))
	if rule != "" {
		c.Writer.Header().Set("X-Amz-Abort-Rule-Id", rule)
	}
	c.setEncryption(u.Encrypted)
}

func createUpload(c *call) (any, error) {
	t, err := c.target()
	if err != nil {
		return nil, err
	}
	kind := objects.Checksum{Algorithm: strings.ToUpper(c.header.Get(checksumPrefix + "Algorithm"))}
	named := c.header.Get(checksumPrefix + "Type")
	kind.Composite = named == "COMPOSITE" || named == "" && kind.Algorithm != "" && kind.Algorithm != "CRC64NVME"
	if named != "" && named != checksumType(kind) {
		return nil, invalid("InvalidRequest", "Invalid x-amz-checksum-type (want COMPOSITE or FULL_OBJECT, with "+
			"x-amz-checksum-algorithm).")
	}
	u, err := c.s3.CreateUpload(c.Context(), c.Caller, t, kind)
	if err != nil {
		return nil, err
	}
	c.describeUpload(u)
	if kind.Algorithm != "" {
		h := c.Writer.Header()
		h.Set(checksumPrefix+"Algorithm", kind.Algorithm)
		h.Set(checksumPrefix+"Type", checksumType(kind))
	}
	return root{"InitiateMultipartUploadResult", struct {
		Bucket, Key string
		ID          string `xml:"UploadId"`
	}{c.Bucket, c.Key, u.ID}}, nil
}

func uploadPart(c *call) (any, error) {
	n, numberErr := c.partNumber()
	body, err := c.data()
	if err = cmp.Or(numberErr, err); err != nil {
		return nil, err
	}
	part, err := c.s3.PutPart(c.Context(), c.Caller, c.upload(), n, body)
	if err != nil {
		return nil, err
	}
	c.Writer.Header()["ETag"] = []string{quoted(part.ETag)}
	c.setEncryption(len(part.Key) > 0)
	setChecksum(c.Writer.Header(), part.Checksum)
	return http.StatusOK, nil
}

func copyPart(c *call) (any, error) {
	n, numberErr := c.partNumber()
	source, err := c.source()
	if err = cmp.Or(numberErr, err); err != nil {
		return nil, err
	}
	text := c.header.Get(copySource + "-Range")
	first, last, ok := parseRange(text)
	if text != "" && (!ok || first < 0 || last < 0) {
		return nil, badArgument("Invalid x-amz-copy-source-range %q (want bytes=FIRST-LAST).", text)
	}
	part, err := c.s3.CopyPart(c.Context(), c.Caller, c.upload(), n, source, func(o s3.Object) (s3.Range, error) {
		if text == "" {
			return s3.Range{Length: o.Size}, c.checkSource(o)
		}
		if last >= o.Size {
			return s3.Range{}, badArgument("The range %s is not within the source's %d bytes.", text, o.Size)
		}
		return s3.Range{Offset: first, Length: last - first + 1}, c.checkSource(o)
	})
	if err != nil {
		return nil, err
	}
	c.setEncryption(len(part.Key) > 0)
	return root{"CopyPartResult", copyResult{ETag: quoted(part.ETag), LastModified: timestamp(part.Modified),
		checksums: checksumsOf(part.Checksum)}}, nil
}

type partView struct {
	PartNumber         int
	LastModified, ETag string `xml:",omitempty"`
	Size               int64
	checksums
}

var checksumTypes = choiceOf("COMPOSITE FULL_OBJECT", "")

func completeUpload(c *call) (any, error) {
	var in struct {
		strict
		Part []struct {
			strict
			partView
		}
	}
	if err := c.decodeFor(s3.Write, &in, maxList); err != nil {
		return nil, err
	}
	var (
		want         s3.Completion
		ifErr, wrong error
	)
	want.If, ifErr = c.condition()
	if want.Checksum, wrong = c.checksum(); ifErr != nil || wrong != nil {
		return nil, cmp.Or(ifErr, wrong)
	}
	if named := strings.ToUpper(c.header.Get(checksumPrefix + "Type")); named != "" {
		if err := checksumTypes.check("InvalidRequest", "x-amz-checksum-type", named); err != nil {
			return nil, err
		}
		want.Composite = new(named == "COMPOSITE")
	}
	if text := c.header.Get("X-Amz-Mp-Object-Size"); text != "" {
		size, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, badArgument("Invalid x-amz-mp-object-size %q (want a number).", text)
		}
		want.Size = &size
	}
	for _, p := range in.Part {
		part := objects.Part{Number: p.PartNumber, ETag: strings.Trim(p.ETag, `"`)}
		for algorithm, value := range p.fields() { // order-free: a second one is refused
			if *value != "" && part.Checksum.Value != "" {
				return nil, errTwoChecksums
			} else if *value != "" {
				part.Checksum = objects.Checksum{Algorithm: algorithm, Value: *value}
			}
		}
		want.Parts = append(want.Parts, part)
	}
	o, err := c.s3.CompleteUpload(c.Context(), c.Caller, c.upload(), want)
	if err != nil {
		return nil, err
	}
	c.describeStorage(o)
	return root{"CompleteMultipartUploadResult", c.written(o)}, nil
}

// written describes a new object.
type written struct {
	Location, Bucket, Key, ETag string
	ChecksumType                string `xml:",omitempty"`
	checksums
}

func (c *call) written(o s3.Object) written {
	path := "/" + o.Key
	if (restAPI{c.Options}).hostBucket(c.Request.Request) == "" {
		path = "/" + c.Bucket + path
	}
	return written{c.BaseURL + awssign.EscapePath(path), c.Bucket, o.Key, quoted(o.ETag), checksumType(o.Checksum),
		checksumsOf(o.Checksum)}
}

func listParts(c *call) (any, error) {
	after, afterErr := number("part-number-marker", c.query.Get("part-number-marker"), 0)
	most, err := c.pageSize("max-parts")
	if err = cmp.Or(afterErr, err); err != nil {
		return nil, err
	}
	u, parts, more, err := c.s3.Parts(c.Context(), c.Caller, c.upload(), after, most)
	if err != nil {
		return nil, err
	}
	c.describeUpload(u)
	out := struct {
		Bucket string
		uploadView
		PartNumberMarker, NextPartNumberMarker, MaxParts int
		IsTruncated                                      bool
		Part                                             []partView
	}{c.Bucket, viewUpload(u), after, after, most, more, nil}
	for _, p := range parts {
		out.NextPartNumberMarker = p.Number
		out.Part = append(out.Part, partView{p.Number, timestamp(p.Modified), quoted(p.ETag), p.Size,
			checksumsOf(p.Checksum)})
	}
	return root{"ListPartsResult", out}, nil
}

type uploadView struct {
	Key                             keyText
	ID                              string `xml:"UploadId"`
	Initiator, Owner                *owner
	StorageClass, Initiated         string
	ChecksumAlgorithm, ChecksumType string `xml:",omitempty"`
}

func viewUpload(u s3.Upload) uploadView {
	return uploadView{keyText(u.Key), u.ID, ownerOf(u.Bucket), ownerOf(u.Bucket), storageClass, timestamp(u.CreatedAt),
		u.Checksum.Algorithm, checksumType(u.Checksum)}
}
