package api

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("GetBucketVersioning", "GET /BUCKET?versioning", s3.RuleRead, getVersioning)
	define("PutBucketVersioning", "PUT /BUCKET?versioning", s3.RuleManage, putVersioning).differs("No `MfaDelete`.")
}

const versionHeader, markerHeader = "X-Amz-Version-Id", "X-Amz-Delete-Marker"

type versioning struct {
	strict
	Status, MfaDelete string `xml:",omitempty"`
}

func getVersioning(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	return root{"VersioningConfiguration", versioning{Status: string(b.Versioning)}}, nil
}

func putVersioning(c *call) (any, error) {
	var in versioning
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	err := choiceOf("Disabled", "Enabled").check("MalformedXML", "MfaDelete", cmp.Or(in.MfaDelete, "Disabled"))
	if err != nil {
		return nil, err
	}
	if in.Status == "" { // as a new bucket reports it
		b, err := c.bucket(s3.Manage)
		if err == nil && b.Versioning != "" {
			err = invalid("IllegalVersioningConfigurationException", "Versioning can be suspended, but not removed.")
		}
		return http.StatusOK, err
	}
	if err := choiceOf("Enabled Suspended", "").check("MalformedXML", "Status", in.Status); err != nil {
		return nil, err
	}
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.Versioning = objects.Versioning(in.Status) })
}

// setVersion names a version in the answer, unless id is "".
func (c *call) setVersion(id string) {
	if id != "" {
		c.Writer.Header().Set(versionHeader, id)
	}
}

// describeMarker sets the headers of an error that a delete marker has caused.
func (c *call) describeMarker(marker s3.Object) {
	h := c.Writer.Header()
	h.Set(markerHeader, "true")
	c.setVersion(marker.Version())
	if c.Path.Version != "" {
		h.Set("Allow", http.MethodDelete)
		h.Set("Last-Modified", httpTime(marker.Modified.Time()))
	}
}
