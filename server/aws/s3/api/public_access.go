package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

type publicAccess struct {
	strict
	BlockPublicAcls, IgnorePublicAcls, BlockPublicPolicy, RestrictPublicBuckets bool
}

func init() {
	set := func(c *call, block *objects.PublicBlock) error {
		return c.updateBucket(func(b *objects.Bucket) { b.PublicBlock = block })
	}
	define("GetPublicAccessBlock", "GET /BUCKET?publicAccessBlock", s3.RuleRead, func(c *call) (any, error) {
		b, err := c.bucket(s3.Inspect)
		if err != nil {
			return nil, err
		}
		p := b.PublicBlock
		if p == nil {
			return nil, unconfigured("NoSuchPublicAccessBlockConfiguration")
		}
		return root{"PublicAccessBlockConfiguration",
			publicAccess{strict{}, p.RefuseGrants, p.IgnoreGrants, p.RefusePolicy, p.IgnorePolicy}}, nil
	})
	define("PutPublicAccessBlock", "PUT /BUCKET?publicAccessBlock", s3.RuleManage, func(c *call) (any, error) {
		var in publicAccess
		if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
			return nil, err
		}
		return http.StatusOK, set(c, &objects.PublicBlock{RefuseGrants: in.BlockPublicAcls,
			IgnoreGrants: in.IgnorePublicAcls, RefusePolicy: in.BlockPublicPolicy,
			IgnorePolicy: in.RestrictPublicBuckets})
	})
	define("DeletePublicAccessBlock", "DELETE /BUCKET?publicAccessBlock", s3.RuleManage, func(c *call) (any, error) {
		return http.StatusNoContent, set(c, nil)
	})
}
