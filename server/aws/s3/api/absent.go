package api

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

// These are the settings of functions that do not exist. Tools read them, and write "off" to make sure of it.
func init() {
	constant := func(name, resource string, answer any, failure error) {
		define(name, "GET /BUCKET?"+resource, s3.RuleRead, func(c *call) (any, error) {
			_, err := c.bucket(s3.Inspect)
			return answer, cmp.Or(err, failure)
		}).differs("Always answers as for a bucket without this setting, which cannot be turned on.")
	}
	constant("GetBucketLogging", "logging", root{"BucketLoggingStatus", struct{}{}}, nil)
	constant("GetBucketNotificationConfiguration", "notification", root{"NotificationConfiguration", struct{}{}}, nil)
	constant("GetBucketRequestPayment", "requestPayment",
		root{"RequestPaymentConfiguration", payment{Payer: "BucketOwner"}}, nil)
	constant("GetBucketPolicy", "policy", nil, unconfigured("NoSuchBucketPolicy"))
	constant("GetBucketPolicyStatus", "policyStatus", nil, unconfigured("NoSuchBucketPolicy"))
	constant("GetBucketWebsite", "website", nil, unconfigured("NoSuchWebsiteConfiguration"))
	constant("GetBucketReplication", "replication", nil, unconfigured("ReplicationConfigurationNotFoundError"))
	constant("GetObjectLockConfiguration", "object-lock", nil, unconfigured("ObjectLockConfigurationNotFoundError"))

	const never, empty = "No bucket has this setting.", "Only an empty configuration."
	define("DeleteBucketPolicy", "DELETE /BUCKET?policy", s3.RuleManage, deleteAbsent).differs(never)
	define("DeleteBucketWebsite", "DELETE /BUCKET?website", s3.RuleManage, deleteAbsent).differs(never)
	define("DeleteBucketReplication", "DELETE /BUCKET?replication", s3.RuleManage, deleteAbsent).differs(never)
	define("PutBucketLogging", "PUT /BUCKET?logging", s3.RuleManage, putEmpty).differs(empty)
	define("PutBucketNotificationConfiguration", "PUT /BUCKET?notification", s3.RuleManage, putEmpty).differs(empty)
	define("PutBucketRequestPayment", "PUT /BUCKET?requestPayment", s3.RuleManage, putPayment).
		differs("Only `BucketOwner`.")
	define("GetBucketAccelerateConfiguration", "GET /BUCKET?accelerate", s3.RuleRead, getAcceleration)
	define("PutBucketAccelerateConfiguration", "PUT /BUCKET?accelerate", s3.RuleManage, putAcceleration).
		differs("Only `Suspended`.")
}

func deleteAbsent(c *call) (any, error) {
	_, err := c.bucket(s3.Manage)
	return http.StatusNoContent, err
}

func putEmpty(c *call) (any, error) {
	return http.StatusOK, c.decodeFor(s3.Manage, &strict{}, maxSettings)
}

type payment struct {
	strict
	Payer string
}

func putPayment(c *call) (any, error) {
	var in payment
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	return http.StatusOK, choiceOf("BucketOwner", "Requester").check("MalformedXML", "Payer", in.Payer)
}

type acceleration struct {
	strict
	Status string `xml:",omitempty"`
}

func getAcceleration(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	var v acceleration
	if b.AccelerationOff {
		v.Status = "Suspended"
	}
	return root{"AccelerateConfiguration", v}, nil
}

func putAcceleration(c *call) (any, error) {
	var in acceleration
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	if in.Status != "" {
		if err := choiceOf("Suspended", "Enabled").check("MalformedXML", "Status", in.Status); err != nil {
			return nil, err
		}
	}
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.AccelerationOff = in.Status != "" })
}
