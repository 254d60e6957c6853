package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("GetBucketTagging", "GET /BUCKET?tagging", s3.RuleRead, getBucketTags)
	define("PutBucketTagging", "PUT /BUCKET?tagging", s3.RuleManage, putBucketTags)
	define("DeleteBucketTagging", "DELETE /BUCKET?tagging", s3.RuleManage, func(c *call) (any, error) {
		return c.changeTags(func(objects.Pair) bool { return true }, nil)
	})
	define("GetObjectTagging", "GET /BUCKET/KEY?tagging", s3.RuleRead, getObjectTags).versioned()
	define("PutObjectTagging", "PUT /BUCKET/KEY?tagging", s3.RuleWrite, putObjectTags).versioned()
	define("DeleteObjectTagging", "DELETE /BUCKET/KEY?tagging", s3.RuleWrite, func(c *call) (any, error) {
		return http.StatusNoContent, c.setObjectTags(nil)
	}).versioned()

	const control = "Of S3 Control, for buckets. The account in the request is not used."
	define("ListTagsForResource", "GET /TAGS", s3.RuleRead, listResourceTags).differs(control)
	define("TagResource", "POST /TAGS", s3.RuleManage, tagResource).differs(control)
	define("UntagResource", "DELETE /TAGS", s3.RuleManage, func(c *call) (any, error) {
		return c.changeTags(func(t objects.Pair) bool { return slices.Contains(c.query["tagKeys"], t.Key) }, nil)
	}).differs(control)
}

type tag struct {
	strict
	Key, Value string
}

type tagSet struct {
	strict
	Tag []tag
}

type tagging struct {
	strict
	TagSet tagSet
}

func (s tagSet) pairs() (pairs []objects.Pair) {
	for _, t := range s.Tag {
		pairs = append(pairs, objects.Pair{Key: t.Key, Value: t.Value})
	}
	slices.SortFunc(pairs, byKey)
	return pairs
}

func viewTags(pairs []objects.Pair) (s tagSet) {
	for _, p := range pairs {
		s.Tag = append(s.Tag, tag{Key: p.Key, Value: p.Value})
	}
	return s
}

// changeTags removes some tags of the bucket, and adds others.
func (c *call) changeTags(remove func(objects.Pair) bool, add []objects.Pair) (any, error) {
	return http.StatusNoContent, c.updateBucket(func(b *objects.Bucket) {
		b.Tags = append(slices.DeleteFunc(slices.Clone(b.Tags), remove), add...)
		slices.SortFunc(b.Tags, byKey)
	})
}

func getBucketTags(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	if len(b.Tags) == 0 {
		return nil, unconfigured("NoSuchTagSet")
	}
	return root{"Tagging", tagging{TagSet: viewTags(b.Tags)}}, nil
}

func putBucketTags(c *call) (any, error) {
	var in tagging
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	return c.changeTags(func(objects.Pair) bool { return true }, in.TagSet.pairs())
}

func getObjectTags(c *call) (any, error) {
	o, err := c.s3.Object(c.Context(), c.Caller, s3.Inspect, c.Path)
	if err != nil {
		return nil, err
	}
	c.setVersion(o.Version())
	return root{"Tagging", tagging{TagSet: viewTags(o.Tags)}}, nil
}

func putObjectTags(c *call) (any, error) {
	var in tagging
	if err := c.decodeFor(s3.Label, &in, maxSettings); err != nil {
		return nil, err
	}
	return http.StatusOK, c.setObjectTags(in.TagSet.pairs())
}

func (c *call) setObjectTags(tags []objects.Pair) error {
	version, err := c.s3.SetTags(c.Context(), c.Caller, c.Path, tags)
	c.setVersion(version)
	return err
}

type resourceTags struct {
	strict
	Tags tagSet
}

func listResourceTags(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	return root{"ListTagsForResourceResult", resourceTags{Tags: viewTags(b.Tags)}}, nil
}

func tagResource(c *call) (any, error) {
	var in resourceTags
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	return c.changeTags(func(old objects.Pair) bool {
		return slices.ContainsFunc(in.Tags.Tag, func(t tag) bool { return t.Key == old.Key })
	}, in.Tags.pairs())
}
