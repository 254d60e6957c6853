package api

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func init() {
	define("PutObject", "PUT /BUCKET/KEY", s3.RuleWrite, putObject).conditional().encrypting().
		differs("Only the storage class `STANDARD`. An object has a checksum only if the request asks for one.")
	define("GetObject", "GET /BUCKET/KEY", s3.RuleRead, getObject).versioned().
		differs("Browsers show an object in a sandbox, without scripts.")
	define("HeadObject", "HEAD /BUCKET/KEY", s3.RuleRead, getObject).versioned()
	define("GetObjectAttributes", "GET /BUCKET/KEY?attributes", s3.RuleRead, getAttributes).versioned()
	define("CopyObject", "PUT /BUCKET/KEY copy", s3.RuleWrite, copyObject).conditional().encrypting().
		differs("The copy keeps the source's parts and ETag, and shares its data, unless only the copy is encrypted.")
	define("DeleteObject", "DELETE /BUCKET/KEY", s3.RuleWrite, deleteObject).conditional().versioned()
	define("DeleteObjects", "POST /BUCKET?delete", s3.RuleWrite, deleteObjects)
}

func putObject(c *call) (any, error) {
	t, err := c.target()
	if err != nil {
		return nil, err
	}
	body, err := c.data()
	if err != nil {
		return nil, err
	}
	_, err = c.put(t, body)
	return http.StatusOK, err
}

// put stores an object, and sets the headers of the answer.
func (c *call) put(t s3.Target, body *s3.Body) (s3.Object, error) {
	o, err := c.s3.Put(c.Context(), c.Caller, t, body)
	if err == nil {
		h := c.Writer.Header()
		h["ETag"] = []string{quoted(o.ETag)}
		setTypedChecksum(h, o.Checksum)
		c.describeStorage(o)
	}
	return o, err
}

func setTypedChecksum(h http.Header, sum objects.Checksum) {
	if setChecksum(h, sum); sum.Value != "" {
		h.Set(checksumPrefix+"Type", checksumType(sum))
	}
}

// selection is what a request reads of an object.
type selection struct {
	s3.Range
	partial bool
	part    int // 0 unless the request names one
}

func (c *call) choose(o s3.Object, part int) (s selection, err error) {
	s.Length = o.Size
	if err := c.checkConditions("", o); err != nil {
		return s, err
	}
	if part > 0 {
		return choosePart(o, part)
	}
	first, last, ok := parseRange(c.header.Get("Range")) // an invalid range, and several, are ignored
	if still := c.header.Get("If-Range"); !ok ||
		still != "" && still != quoted(o.ETag) && still != httpTime(o.Modified.Time()) {
		return s, nil
	}
	if first < 0 {
		first, last = max(0, o.Size-last), -1
	}
	if last < 0 || last >= o.Size {
		last = o.Size - 1
	}
	if first >= o.Size {
		return s, &httpapi.StatusError{Status: http.StatusRequestedRangeNotSatisfiable, Reason: "InvalidRange",
			Message: "The requested range is not satisfiable",
			Header:  http.Header{"Content-Range": {fmt.Sprintf("bytes */%d", o.Size)}}}
	}
	return selection{Range: s3.Range{Offset: first, Length: last - first + 1}, partial: true}, nil
}

// partNumber returns that of the request, or 0 if it has none.
func (c *call) partNumber() (int, error) {
	if !c.query.Has("partNumber") {
		return 0, nil
	}
	n, err := number("partNumber", c.query.Get("partNumber"), 0)
	return n, cmp.Or(err, s3.CheckPartNumber(n))
}

func choosePart(o s3.Object, part int) (selection, error) {
	s := selection{part: part}
	if part > len(o.Pieces) {
		return s, aws.Errorf(http.StatusRequestedRangeNotSatisfiable, "InvalidPartNumber",
			"The requested partnumber is not satisfiable")
	}
	for _, p := range o.Pieces[:s.part] {
		s.Offset, s.Length = s.Offset+s.Length, p.Size
	}
	s.partial = s.Length > 0
	return s, nil
}

func getObject(c *call) (any, error) {
	var (
		o      s3.Object
		chosen selection
	)
	for _, name := range storedHeaders {
		if value := c.query.Get("response-" + name); value != "" && (c.signature == nil || !validHeader(name, value)) {
			return nil, invalid("InvalidRequest", "response-%s needs a signed request and a valid header.", name)
		}
	}
	part, err := c.partNumber()
	if err != nil {
		return nil, err
	}
	if part > 0 && c.header.Get("Range") != "" {
		return nil, invalid("InvalidRequest", "Cannot specify both Range header and partNumber query parameter")
	}
	_, data, err := c.s3.Get(c.Context(), c.Caller, c.Path, func(found s3.Object) (_ s3.Range, err error) {
		o = found
		if chosen, err = c.choose(o, part); c.Method == http.MethodHead {
			return s3.Range{}, err
		}
		return chosen.Range, err
	})
	if errors.Is(err, errNotModified) {
		c.describe(o)
		return http.StatusNotModified, nil
	} else if err != nil {
		return nil, err
	}
	defer data.Close()
	h, status := c.describe(o), http.StatusOK
	if h.Set("Content-Length", strconv.FormatInt(chosen.Length, 10)); chosen.partial {
		status = http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", chosen.Offset, chosen.Offset+chosen.Length-1, o.Size))
	}
	inParts := chosen.part > 0 && o.UploadID != ""
	if inParts {
		h.Set("X-Amz-Mp-Parts-Count", strconv.Itoa(len(o.Pieces)))
	}
	if wanted := strings.EqualFold(c.header.Get(checksumPrefix+"Mode"), "ENABLED"); wanted && inParts {
		sum := o.Checksum
		sum.Value = o.Pieces[chosen.part-1].Checksum
		setTypedChecksum(h, sum)
	} else if wanted && chosen.Length == o.Size {
		setTypedChecksum(h, o.Checksum)
	}
	c.Writer.WriteHeader(status)
	if _, err := io.Copy(c.Writer, data); err != nil {
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return httpapi.Written, nil
}

// describe sets the headers that say what an object is.
func (c *call) describe(o s3.Object) http.Header {
	h := c.Writer.Header()
	h["ETag"], h["Last-Modified"] = []string{quoted(o.ETag)}, []string{httpTime(o.Modified.Time())}
	h["Accept-Ranges"], h["Content-Type"] = []string{"bytes"}, []string{"binary/octet-stream"}
	for _, stored := range o.Headers {
		if strings.HasPrefix(stored.Key, s3.MetaPrefix) { // some clients keep the case of these names
			h[stored.Key] = []string{stored.Value}
		} else {
			h.Set(stored.Key, stored.Value)
		}
	}
	for _, name := range storedHeaders {
		if value := c.query.Get("response-" + name); value != "" {
			h.Set(name, value)
		}
	}
	if len(o.Tags) > 0 && c.Caller.ProjectID == o.Bucket.ProjectID {
		h.Set("X-Amz-Tagging-Count", strconv.Itoa(len(o.Tags)))
	}
	c.describeStorage(o)
	return h
}

type partAttributes struct {
	PartsCount, PartNumberMarker, NextPartNumberMarker, MaxParts int
	IsTruncated                                                  bool
	Part                                                         []partView
}

var attributes = choiceOf("ETag Checksum ObjectParts StorageClass ObjectSize", "")

func getAttributes(c *call) (any, error) {
	names := strings.Split(strings.Join(c.header.Values("X-Amz-Object-Attributes"), ","), ",")
	for _, name := range names {
		if err := attributes.check("InvalidArgument", "x-amz-object-attributes", strings.TrimSpace(name)); err != nil {
			return nil, err
		}
	}
	o, err := c.s3.Object(c.Context(), c.Caller, s3.Read, c.Path)
	if err == nil {
		c.setVersion(o.Version())
		err = c.checkConditions("", o)
	}
	if errors.Is(err, errNotModified) {
		return http.StatusNotModified, nil
	} else if err != nil {
		return nil, err
	}
	type checksum struct {
		checksums
		ChecksumType string
	}
	var v struct {
		ETag         string          `xml:",omitempty"`
		Checksum     *checksum       `xml:",omitempty"`
		ObjectParts  *partAttributes `xml:",omitempty"`
		StorageClass string          `xml:",omitempty"`
		ObjectSize   *int64          `xml:",omitempty"`
	}
	for _, name := range names {
		switch strings.TrimSpace(name) {
		case "ETag":
			v.ETag = o.ETag
		case "StorageClass":
			v.StorageClass = storageClass
		case "ObjectSize":
			v.ObjectSize = &o.Size
		case "Checksum":
			if sum := o.Checksum; sum.Value != "" {
				sum.Value, _, _ = strings.Cut(sum.Value, "-")
				v.Checksum = &checksum{checksumsOf(sum), checksumType(sum)}
			}
		case "ObjectParts":
			if v.ObjectParts, err = c.partsOf(o); err != nil {
				return nil, err
			}
		}
	}
	c.Writer.Header().Set("Last-Modified", httpTime(o.Modified.Time()))
	return root{"GetObjectAttributesResponse", v}, nil
}

func (c *call) partsOf(o s3.Object) (*partAttributes, error) {
	after, afterErr := number("x-amz-part-number-marker", c.header.Get("X-Amz-Part-Number-Marker"), 0)
	most, err := number("x-amz-max-parts", c.header.Get("X-Amz-Max-Parts"), s3.MaxPage)
	if err = cmp.Or(afterErr, err); err != nil || o.UploadID == "" {
		return nil, err
	}
	end := min(after+min(most, s3.MaxPage), len(o.Pieces))
	v := &partAttributes{PartsCount: len(o.Pieces), PartNumberMarker: after, NextPartNumberMarker: end, MaxParts: most,
		IsTruncated: end < len(o.Pieces)}
	for i := after; i < end; i++ {
		v.Part = append(v.Part, partView{PartNumber: i + 1, Size: o.Pieces[i].Size,
			checksums: checksumsOf(objects.Checksum{Algorithm: o.Checksum.Algorithm, Value: o.Pieces[i].Checksum})})
	}
	return v, nil
}

const copySource = "X-Amz-Copy-Source"

// source returns the object to copy.
func (c *call) source() (p s3.Path, err error) {
	escaped, version, _ := strings.Cut(c.header.Get(copySource), "?versionId=")
	p.Version = version
	path, err := url.PathUnescape(escaped)
	switch p.Bucket, p.Key, _ = strings.Cut(strings.TrimPrefix(path, "/"), "/"); {
	case err != nil || p.Key == "":
		return p, badArgument("Copy Source must mention the source bucket and key: sourcebucket/sourcekey")
	case version != "" && !objects.ValidVersion(version):
		return p, s3.ErrVersion
	}
	return p, c.checkOwner("X-Amz-Source-Expected-Bucket-Owner", p.Bucket)
}

// checkSource evaluates the conditions on the source of a copy, and names its version in the answer.
func (c *call) checkSource(o s3.Object) error {
	if id := o.Version(); id != "" {
		c.Writer.Header().Set(copySource+"-Version-Id", id)
	}
	if c.checkConditions(copySource+"-", o) != nil {
		return objects.ErrPrecondition
	}
	return nil
}

// keeps reads a header that is COPY or REPLACE.
func (c *call) keeps(directive string) (bool, error) {
	value := cmp.Or(c.header.Get(directive), "COPY")
	if value != "COPY" && value != "REPLACE" {
		return false, badArgument("Invalid %s %q (want COPY or REPLACE).", strings.ToLower(directive), value)
	}
	return value == "COPY", nil
}

type copyResult struct {
	ETag, LastModified string
	ChecksumType       string `xml:",omitempty"`
	checksums
}

func copyObject(c *call) (any, error) {
	if c.header.Values(copySource+"-Range") != nil {
		return nil, badArgument("Only a part of a multipart upload can be copied from a range.")
	}
	how := s3.Copying{Check: c.checkSource, Algorithm: strings.ToUpper(c.header.Get(checksumPrefix + "Algorithm"))}
	var headersErr, tagsErr, sourceErr error
	how.KeepHeaders, headersErr = c.keeps("X-Amz-Metadata-Directive")
	how.KeepTags, tagsErr = c.keeps("X-Amz-Tagging-Directive")
	how.Source, sourceErr = c.source()
	t, err := c.target()
	if err = cmp.Or(err, headersErr, tagsErr, sourceErr, s3.CheckAlgorithm(how.Algorithm)); err != nil {
		return nil, err
	}
	o, err := c.s3.Copy(c.Context(), c.Caller, t, how)
	if err != nil {
		return nil, err
	}
	c.describeStorage(o)
	return root{"CopyObjectResult", copyResult{quoted(o.ETag), timestamp(o.Modified), checksumType(o.Checksum),
		checksumsOf(o.Checksum)}}, nil
}

func deleteObject(c *call) (any, error) {
	condition, err := c.condition()
	if err != nil {
		return nil, err
	}
	one := []objects.Deletion{{Key: c.Key, Version: c.Path.Version, If: condition}}
	results, err := c.s3.Delete(c.Context(), c.Caller, c.Bucket, one)
	if err != nil {
		return nil, err
	}
	if results[0].Marker != "" {
		c.Writer.Header().Set(markerHeader, "true")
	}
	c.setVersion(cmp.Or(results[0].Marker, c.Path.Version))
	return http.StatusNoContent, results[0].Err
}

func deleteObjects(c *call) (any, error) {
	var in struct {
		strict
		Quiet  bool
		Object []struct {
			strict
			Key, ETag string
			VersionID string `xml:"VersionId"`
		}
	}
	if err := c.decodeFor(s3.Write, &in, maxList); err != nil {
		return nil, err
	}
	if len(in.Object) == 0 || len(in.Object) > s3.MaxPage {
		return nil, malformedXML("One request can delete 1 to %d objects.", s3.MaxPage)
	}
	var all []objects.Deletion
	for _, o := range in.Object {
		if len(o.ETag) > 64 {
			return nil, badArgument("The ETag of %q is too long.", o.Key)
		}
		all = append(all, objects.Deletion{Key: o.Key, Version: o.VersionID,
			If: objects.Condition{ETags: etags(o.ETag)}})
	}
	results, err := c.s3.Delete(c.Context(), c.Caller, c.Bucket, all)
	type result struct {
		Key           string
		VersionID     string `xml:"VersionId,omitempty"`
		DeleteMarker  bool   `xml:",omitempty"`
		MarkerID      string `xml:"DeleteMarkerVersionId,omitempty"`
		Code, Message string `xml:",omitempty"`
	}
	var out struct{ Deleted, Error []result }
	for i, d := range results {
		r := result{Key: in.Object[i].Key, VersionID: in.Object[i].VersionID, DeleteMarker: d.Marker != "",
			MarkerID: d.Marker}
		if e, ok := errors.AsType[*structs.Error](d.Err); ok {
			r.Code, r.Message = e.Reason, e.Message
			out.Error = append(out.Error, r)
		} else if !in.Quiet {
			out.Deleted = append(out.Deleted, r)
		}
	}
	return root{"DeleteResult", out}, err
}
