package api

import (
	"cmp"
	"encoding/xml"
	"net/http"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("GetBucketLifecycleConfiguration", "GET /BUCKET?lifecycle", s3.RuleRead, getLifecycle)
	define("PutBucketLifecycleConfiguration", "PUT /BUCKET?lifecycle", s3.RuleManage, putLifecycle).
		differs("Up to 100 rules. No transitions.")
	define("DeleteBucketLifecycle", "DELETE /BUCKET?lifecycle", s3.RuleManage, func(c *call) (any, error) {
		return http.StatusNoContent, c.updateBucket(func(b *objects.Bucket) { b.Expiry, b.Lifecycle = nil, "" })
	})
}

// transitionSize is about transitions, of which there are none. Terraform waits until it reads what it has written.
const transitionSize = "X-Amz-Transition-Default-Minimum-Object-Size"

// maxDays keeps the time of an expiry within the range of times.
const maxDays = 36500

// maxKept is the most noncurrent versions that a rule can spare.
const maxKept = 100

var errDays = badArgument("Invalid number of days (want 1 to %d).", maxDays)

type lifecycle struct {
	strict
	TransitionSize string `xml:",attr,omitempty"` // only in the stored document
	Rule           []lifecycleRule
}

type lifecycleRule struct {
	strict
	ID         string
	Prefix     *string
	Filter     *lifecycleFilter
	Status     string
	Expiration *struct {
		strict
		Date                      *time.Time
		Days                      *int
		ExpiredObjectDeleteMarker *bool
	}
	NoncurrentVersionExpiration    *noncurrentExpiration
	AbortIncompleteMultipartUpload *struct {
		strict
		DaysAfterInitiation int
	}
}

type noncurrentExpiration struct {
	strict
	NoncurrentDays          int
	NewerNoncurrentVersions *int
}

type lifecycleFilter struct {
	strict
	Prefix                                    *string
	Tag                                       []tag
	ObjectSizeGreaterThan, ObjectSizeLessThan *int64
	And                                       *lifecycleFilter
}

func getLifecycle(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	if b.Lifecycle == "" {
		return nil, unconfigured("NoSuchLifecycleConfiguration")
	}
	var v lifecycle
	err = xml.Unmarshal([]byte(b.Lifecycle), &v)
	c.Writer.Header().Set(transitionSize, v.TransitionSize)
	return root{"LifecycleConfiguration", lifecycle{Rule: v.Rule}}, err
}

func putLifecycle(c *call) (any, error) {
	var in lifecycle
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	if len(in.Rule) == 0 || len(in.Rule) > maxRules {
		return nil, malformedXML("There must be 1 to %d rules.", maxRules)
	}
	in.TransitionSize = cmp.Or(c.header.Get(transitionSize), "all_storage_classes_128K")
	if !slices.Contains([]string{"all_storage_classes_128K", "varies_by_storage_class"}, in.TransitionSize) {
		return nil, badArgument("Invalid x-amz-transition-default-minimum-object-size %q.", in.TransitionSize)
	}
	var rules []objects.ExpiryRule
	ids := map[string]bool{}
	for i := range in.Rule {
		r := &in.Rule[i]
		if r.ID = cmp.Or(r.ID, nomadlike.NewHexID()); ids[r.ID] || len(r.ID) > 255 {
			return nil, badArgument("The id of a rule must be unique, and have at most 255 bytes.")
		}
		ids[r.ID] = true
		rule, err := r.stored()
		if err != nil {
			return nil, err
		}
		if r.Status == "Enabled" {
			rules = append(rules, rule)
		}
	}
	text, err := xml.Marshal(in)
	if err != nil {
		return nil, malformedXML("The rules cannot be stored: %v", err)
	}
	c.Writer.Header().Set(transitionSize, in.TransitionSize)
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.Expiry, b.Lifecycle = rules, string(text) })
}

func (r *lifecycleRule) stored() (rule objects.ExpiryRule, err error) {
	rule.ID = r.ID
	f := cmp.Or(r.Filter, &lifecycleFilter{Prefix: r.Prefix})
	if r.Status != "Enabled" && r.Status != "Disabled" || r.Filter != nil && r.Prefix != nil {
		return rule, malformedXML("A rule must be Enabled or Disabled, and have a Filter or a Prefix but not both.")
	}
	if err := cmp.Or(f.apply(&rule), r.NoncurrentVersionExpiration.apply(&rule)); err != nil {
		return rule, err
	}
	switch e := r.Expiration; {
	case e == nil:
	case e.ExpiredObjectDeleteMarker != nil && e.Days == nil && e.Date == nil:
		rule.LoneMarkers = *e.ExpiredObjectDeleteMarker
		if rule.LoneMarkers && (rule.Tags != nil || rule.MinSize > 0) {
			return rule, invalid("InvalidRequest", "ExpiredObjectDeleteMarker cannot be specified with tags or sizes.")
		}
	case e.ExpiredObjectDeleteMarker != nil && *e.ExpiredObjectDeleteMarker:
		return rule, malformedXML("ExpiredObjectDeleteMarker cannot be specified with Days or a Date.")
	case (e.Days == nil) == (e.Date == nil):
		return rule, malformedXML("An Expiration must have either Days or a Date.")
	case e.Days != nil:
		if rule.Days = *e.Days; rule.Days < 1 || rule.Days > maxDays {
			return rule, errDays
		}
	case !e.Date.Equal(e.Date.Truncate(24*time.Hour)) || e.Date.Year() <= 1970:
		return rule, badArgument("'Date' must be at midnight GMT, and after 1970")
	default:
		rule.Date = structs.TimeOf(*e.Date)
	}
	switch a := r.AbortIncompleteMultipartUpload; {
	case a == nil && r.Expiration == nil && r.NoncurrentVersionExpiration == nil:
		return rule, invalid("InvalidRequest", "At least one action needs to be specified in a rule")
	case a == nil:
	case a.DaysAfterInitiation < 1 || a.DaysAfterInitiation > maxDays:
		return rule, errDays
	case rule.Tags != nil || rule.MinSize > 0 || rule.BelowSize > 0:
		return rule, invalid("InvalidRequest", "AbortIncompleteMultipartUpload cannot be specified with tags or sizes.")
	default:
		rule.UploadDays = a.DaysAfterInitiation
	}
	return rule, nil
}

func (e *noncurrentExpiration) apply(rule *objects.ExpiryRule) error {
	if e == nil {
		return nil
	}
	if e.NoncurrentDays < 1 || e.NoncurrentDays > maxDays {
		return errDays
	}
	rule.NoncurrentDays = e.NoncurrentDays
	if kept := e.NewerNoncurrentVersions; kept != nil {
		if *kept < 1 || *kept > maxKept {
			return badArgument("Invalid NewerNoncurrentVersions %d (want 1 to %d).", *kept, maxKept)
		}
		rule.KeepNoncurrent = *kept
	}
	return nil
}

func (f *lifecycleFilter) apply(rule *objects.ExpiryRule) error {
	if f.And != nil {
		if f.Prefix != nil || f.Tag != nil || f.ObjectSizeGreaterThan != nil || f.ObjectSizeLessThan != nil ||
			f.And.And != nil {
			return malformedXML("A Filter with And can have nothing else.")
		}
		f = f.And
	}
	if rule.Tags = (tagSet{Tag: f.Tag}).pairs(); f.Prefix != nil {
		rule.Prefix = *f.Prefix
	}
	if above := f.ObjectSizeGreaterThan; above != nil {
		if rule.MinSize = *above + 1; rule.MinSize < 1 {
			return badArgument("Invalid ObjectSizeGreaterThan %d.", *above)
		}
	}
	if below := f.ObjectSizeLessThan; below != nil {
		if rule.BelowSize = *below; rule.BelowSize <= rule.MinSize {
			return badArgument("No size is both above ObjectSizeGreaterThan and below ObjectSizeLessThan.")
		}
	}
	return nil
}
