package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("ListBuckets", "GET /", s3.RuleRead, listBuckets).
		differs("Lists the project's buckets, and for administrators also those of deleted projects.")
	define("CreateBucket", "PUT /BUCKET", s3.RuleManage, createBucket).
		differs("Accepts any region. Repeating it changes nothing, and is 409 with other grants, tags or ownership.")
	define("DeleteBucket", "DELETE /BUCKET", s3.RuleManage, func(c *call) (any, error) {
		return http.StatusNoContent, c.s3.DeleteBucket(c.Context(), c.Caller, c.Bucket)
	})
	define("HeadBucket", "HEAD /BUCKET", s3.RuleRead, func(c *call) (any, error) {
		c.describeBucket()
		_, err := c.bucket(s3.Read)
		return http.StatusOK, err
	})
	define("GetBucketLocation", "GET /BUCKET?location", s3.RuleRead, getLocation)
}

func (c *call) describeBucket() {
	c.Writer.Header().Set("X-Amz-Bucket-Region", c.Region)
	c.Writer.Header().Set("X-Amz-Bucket-Arn", "arn:aws:s3:::"+c.Bucket)
}

func (c *call) bucket(a s3.Access) (*objects.Bucket, error) {
	return c.s3.Bucket(c.Context(), c.Caller, a, c.Bucket)
}

// decodeFor is decode for a caller who has an access to the bucket. Others are refused before they send the body.
func (c *call) decodeFor(a s3.Access, into any, limit int64) error {
	if _, err := c.bucket(a); err != nil {
		return err
	}
	return c.decode(into, limit)
}

func (c *call) updateBucket(change func(*objects.Bucket)) error {
	return c.s3.UpdateBucket(c.Context(), c.Caller, c.Bucket, change)
}

func listBuckets(c *call) (any, error) {
	all, err := c.s3.Buckets(c.Context(), c.Caller)
	most, maxErr := number("max-buckets", c.query.Get("max-buckets"), len(all))
	if err = cmp.Or(err, maxErr); err != nil {
		return nil, err
	}
	type bucket struct{ Name, CreationDate, BucketRegion string }
	var v struct {
		Owner                     owner
		Buckets                   struct{ Bucket []bucket }
		Prefix, ContinuationToken string `xml:",omitempty"`
	}
	v.Owner, v.Prefix = owner{c.Caller.ProjectID, c.Caller.ProjectID}, c.query.Get("prefix")
	for _, b := range all {
		if !strings.HasPrefix(b.Name, v.Prefix) || b.Name < c.query.Get("continuation-token") ||
			cmp.Or(c.query.Get("bucket-region"), c.Region) != c.Region {
			continue
		}
		if len(v.Buckets.Bucket) == most {
			v.ContinuationToken = b.Name
			break
		}
		v.Buckets.Bucket = append(v.Buckets.Bucket, bucket{b.Name, timestamp(b.CreatedAt), c.Region})
	}
	return root{"ListAllMyBucketsResult", v}, nil
}

func createBucket(c *call) (any, error) {
	var in struct {
		strict
		LocationConstraint string
		Tags               tagSet
	}
	if err := c.Authorize(s3.RuleManage, c.Caller.Own()); err != nil {
		return nil, err
	}
	grants, hasACL, grantErr := c.grantsInHeaders()
	if _, err := c.readXML(&in, maxSettings); err != nil || grantErr != nil {
		return nil, cmp.Or(grantErr, err)
	}
	c.describeBucket()
	c.Writer.Header().Set("Location", "/"+c.Bucket)
	return http.StatusOK, c.s3.CreateBucket(c.Context(), c.Caller, c.Bucket,
		s3.NewBucket{Tags: in.Tags.pairs(), Grants: grants, AnyGrants: !hasACL, Ownership: c.ownership()})
}

func getLocation(c *call) (any, error) {
	region := c.Region
	if region == "us-east-1" {
		region = ""
	}
	_, err := c.bucket(s3.Read)
	return root{"LocationConstraint", region}, err
}
