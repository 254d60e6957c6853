package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("GetBucketOwnershipControls", "GET /BUCKET?ownershipControls", s3.RuleRead, getOwnership)
	define("PutBucketOwnershipControls", "PUT /BUCKET?ownershipControls", s3.RuleManage, putOwnership).
		differs("With each value, the bucket's project has full control of all objects.")
	define("DeleteBucketOwnershipControls", "DELETE /BUCKET?ownershipControls", s3.RuleManage, deleteOwnership)
}

const ownershipHeader = "X-Amz-Object-Ownership"

var ownerships = choice{present: []string{string(objects.ObjectWriter), string(objects.OwnerPreferred),
	string(objects.OwnerEnforced)}}

// ownership returns that in the request's header, or "".
func (c *call) ownership() objects.Ownership {
	return objects.Ownership(ownerships.spell(c.header.Get(ownershipHeader)))
}

type ownershipRule struct {
	strict
	ObjectOwnership objects.Ownership
}

type ownershipControls struct {
	strict
	Rule []ownershipRule
}

func getOwnership(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	if b.Ownership == "" {
		return nil, unconfigured("OwnershipControlsNotFoundError")
	}
	return root{"OwnershipControls", ownershipControls{Rule: []ownershipRule{{ObjectOwnership: b.Ownership}}}}, nil
}

func putOwnership(c *call) (any, error) {
	var in ownershipControls
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	if len(in.Rule) != 1 {
		return nil, malformedXML("There must be one rule.")
	}
	ownership := in.Rule[0].ObjectOwnership
	if err := ownerships.check("MalformedXML", "ObjectOwnership", string(ownership)); err != nil {
		return nil, err
	}
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.Ownership = ownership })
}

func deleteOwnership(c *call) (any, error) {
	return http.StatusNoContent, c.updateBucket(func(b *objects.Bucket) { b.Ownership = "" })
}
