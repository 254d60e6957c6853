package api

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/xml"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

func init() {
	define("ListObjects", "GET /BUCKET", s3.RuleRead, listObjects)
	define("ListObjectsV2", "GET /BUCKET?list-type", s3.RuleRead, listObjectsV2)
	define("ListObjectVersions", "GET /BUCKET?versions", s3.RuleRead, listVersions).
		differs("Public access does not cover it once the bucket has versioning.")
	define("ListMultipartUploads", "GET /BUCKET?uploads", s3.RuleRead, listUploads).
		differs("The initiator is always the bucket's project.")
}

func (c *call) pageSize(name string) (int, error) {
	n, err := number(name, c.query.Get(name), s3.MaxPage)
	return min(n, s3.MaxPage), err
}

// listing returns what a request lists after a key.
func (c *call) listing(after, maxName string) (l s3.Listing, err error) {
	if encoding := c.query.Get("encoding-type"); encoding != "" && encoding != "url" {
		return l, badArgument("Invalid Encoding Method specified in Request")
	}
	l = s3.Listing{Prefix: c.query.Get("prefix"), Delimiter: c.query.Get("delimiter"), After: after}
	l.Max, err = c.pageSize(maxName)
	return l, err
}

// encoded returns a key in the encoding that the request asks for.
func (c *call) encoded(key string) keyText {
	if c.query.Get("encoding-type") == "" {
		return keyText(key)
	}
	return keyText(awssign.EscapePath(key))
}

// pageView has what all lists of keys have.
type pageView struct {
	Prefix       keyText
	Delimiter    keyText `xml:",omitempty"`
	EncodingType string  `xml:",omitempty"`
	IsTruncated  bool
}

type commonPrefix struct{ Prefix keyText }

func viewPage[T any](c *call, page s3.Page[T]) (pageView, []commonPrefix) {
	prefixes := make([]commonPrefix, len(page.Prefixes))
	for i, p := range page.Prefixes {
		prefixes[i].Prefix = c.encoded(p)
	}
	return pageView{c.encoded(c.query.Get("prefix")), c.encoded(c.query.Get("delimiter")), c.query.Get("encoding-type"),
		page.Truncated}, prefixes
}

// next returns where the page after a truncated one begins.
func next[T any](page s3.Page[T]) string {
	if page.Truncated {
		return page.Last
	}
	return ""
}

// objectPage is a page of objects.
type objectPage struct {
	Name string
	pageView
	MaxKeys        int
	Entries        []byte `xml:",innerxml"`
	CommonPrefixes []commonPrefix

	count int
	next  string // the key after which the next page begins
}

// objects returns the page of current objects after a key.
func (c *call) objects(after string, withOwner bool) (v objectPage, err error) {
	l, err := c.listing(after, "max-keys")
	if err != nil {
		return v, err
	}
	page, err := c.s3.List(c.Context(), c.Caller, c.Bucket, l)
	if err != nil {
		return v, err
	}
	return c.viewObjects("Contents", l, page, withOwner)
}

// viewObjects returns a page whose objects are the element Contents or Version.
func (c *call) viewObjects(element string, l s3.Listing, page s3.Page[objects.Object],
	withOwner bool) (v objectPage, err error) {
	c.describeBucket()
	v = objectPage{Name: c.Bucket, MaxKeys: l.Max, count: len(page.Items) + len(page.Prefixes), next: next(page)}
	v.pageView, v.CommonPrefixes = viewPage(c, page)
	same := &bytes.Buffer{}
	if withOwner {
		err = xml.NewEncoder(same).EncodeElement(ownerOf(page.Bucket), xml.StartElement{Name: xml.Name{Local: "Owner"}})
	}
	// encoding/xml would take two thirds of the time of a list.
	b := bytes.NewBuffer(make([]byte, 0, len(page.Items)*(300+same.Len())))
	write := func(texts ...string) {
		for _, text := range texts {
			b.WriteString(text)
		}
	}
	for _, o := range page.Items {
		name := element
		if o.Marker {
			name = "DeleteMarker"
		}
		write("<", name, "><Key>")
		c.encoded(o.Key).write(b)
		write("</Key><LastModified>", timestamp(o.Modified), "</LastModified>")
		if element == "Version" {
			write("<VersionId>", cmp.Or(o.VersionID, objects.NullVersion), "</VersionId><IsLatest>",
				strconv.FormatBool(o.Superseded == 0), "</IsLatest>")
		}
		if !o.Marker {
			write("<ETag>&#34;", o.ETag, "&#34;</ETag><Size>", strconv.FormatInt(o.Size, 10),
				"</Size><StorageClass>"+storageClass+"</StorageClass>")
		}
		if o.Checksum.Algorithm != "" {
			write("<ChecksumAlgorithm>", o.Checksum.Algorithm, "</ChecksumAlgorithm><ChecksumType>",
				checksumType(o.Checksum), "</ChecksumType>")
		}
		b.Write(same.Bytes())
		write("</", name, ">")
	}
	v.Entries = b.Bytes()
	return v, err
}

func listObjects(c *call) (any, error) {
	page, err := c.objects(c.query.Get("marker"), true)
	return root{"ListBucketResult", struct {
		Marker     keyText
		NextMarker keyText `xml:",omitempty"`
		objectPage
	}{c.encoded(c.query.Get("marker")), c.encoded(page.next), page}}, err
}

func listObjectsV2(c *call) (any, error) {
	token := c.query.Get("continuation-token")
	after, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || c.query.Get("list-type") != "2" {
		return nil, badArgument("The list-type or the continuation token provided is incorrect")
	}
	page, err := c.objects(cmp.Or(string(after), c.query.Get("start-after")),
		strings.EqualFold(c.query.Get("fetch-owner"), "true"))
	return root{"ListBucketResult", struct {
		ContinuationToken, NextContinuationToken string  `xml:",omitempty"`
		StartAfter                               keyText `xml:",omitempty"`
		KeyCount                                 int
		objectPage
	}{token, base64.RawURLEncoding.EncodeToString([]byte(page.next)), c.encoded(c.query.Get("start-after")),
		page.count, page}}, err
}

func listVersions(c *call) (any, error) {
	l, err := c.listing(c.query.Get("key-marker"), "max-keys")
	if err != nil {
		return nil, err
	}
	afterID := c.query.Get("version-id-marker")
	found, err := c.s3.Versions(c.Context(), c.Caller, c.Bucket, l, afterID)
	if err != nil {
		return nil, err
	}
	page, err := c.viewObjects("Version", l, found, true)
	return root{"ListVersionsResult", struct {
		KeyMarker     keyText
		VersionMarker string  `xml:"VersionIdMarker"`
		NextKeyMarker keyText `xml:",omitempty"`
		NextVersion   string  `xml:"NextVersionIdMarker,omitempty"`
		objectPage
	}{c.encoded(l.After), afterID, c.encoded(page.next), s3.NextVersion(found), page}}, err
}

func listUploads(c *call) (any, error) {
	l, err := c.listing(c.query.Get("key-marker"), "max-uploads")
	if err != nil {
		return nil, err
	}
	var v struct {
		Bucket        string
		KeyMarker     keyText
		IDMarker      string  `xml:"UploadIdMarker"`
		NextKeyMarker keyText `xml:",omitempty"`
		NextID        string  `xml:"NextUploadIdMarker,omitempty"`
		pageView
		MaxUploads     int
		Upload         []uploadView
		CommonPrefixes []commonPrefix
	}
	v.Bucket, v.KeyMarker, v.MaxUploads = c.Bucket, c.encoded(l.After), l.Max
	v.IDMarker = c.query.Get("upload-id-marker")
	var page s3.Page[objects.Upload]
	if page, err = c.s3.Uploads(c.Context(), c.Caller, c.Bucket, l, v.IDMarker); err != nil {
		return nil, err
	}
	v.pageView, v.CommonPrefixes = viewPage(c, page)
	v.NextKeyMarker = c.encoded(next(page))
	for _, u := range page.Items {
		view := viewUpload(s3.Upload{Upload: u, Bucket: page.Bucket})
		if view.Key = c.encoded(u.Key); u.Key == next(page) {
			v.NextID = u.ID
		}
		v.Upload = append(v.Upload, view)
	}
	return root{"ListMultipartUploadsResult", v}, nil
}
