package ec2

import (
	"reflect"
	"strings"
)

// fixedFilters has, for a view, those of AWS's filters that need no field. NAME=VALUE has that value for every
// resource. NAME alone is about an absent feature, and matches nothing.
var fixedFilters = map[reflect.Type]string{
	reflect.TypeFor[aclView](): `entry.icmp.code entry.icmp.type entry.port-range.from entry.port-range.to`,
	reflect.TypeFor[imageView](): `free-tier-eligible=false image-allowed owner-alias product-code product-code.type
		public-ssm-parameter-name image-watermark.source-image-creation-time image-watermark.source-image-id
		image-watermark.source-image-region image-watermark.watermark-creation-time image-watermark.watermark-key
		instance-type-specification.supported-instance-type instance-type-specification.unsupported-instance-type`,
	reflect.TypeFor[instanceStatusView](): `application-status.status attached-ebs-status.status event.code
		event.description event.instance-event-id event.not-after event.not-before event.not-before-deadline
		operator.managed=false operator.principal`,
	reflect.TypeFor[instanceTypeView](): `auto-recovery-supported hypervisor reboot-migration-support
		ebs-info.attachment-limit-type ebs-info.maximum-ebs-attachments ebs-info.encryption-support=supported
		ebs-info.nvme-support=unsupported ebs-info.ebs-optimized-info.baseline-bandwidth-in-mbps
		ebs-info.ebs-optimized-info.baseline-iops ebs-info.ebs-optimized-info.baseline-throughput-in-mbps
		ebs-info.ebs-optimized-info.maximum-bandwidth-in-mbps ebs-info.ebs-optimized-info.maximum-iops
		ebs-info.ebs-optimized-info.maximum-throughput-in-mbps instance-storage-info.disk.count
		instance-storage-info.disk.size-in-gb instance-storage-info.disk.type instance-storage-info.encryption-support
		instance-storage-info.nvme-support network-info.bandwidth-weightings network-info.efa-supported=false
		network-info.efa-info.maximum-efa-interfaces network-info.flexible-ena-queues-support=unsupported
		network-info.encryption-in-transit-supported=false network-info.ipv4-addresses-per-interface
		network-info.ipv6-addresses-per-interface network-info.ipv6-supported=true network-info.maximum-network-cards=1
		network-info.maximum-network-interfaces network-info.network-performance nitro-enclaves-support=unsupported
		nitro-tpm-support=unsupported nitro-tpm-info.supported-versions processor-info.supported-features
		processor-info.sustained-clock-speed-in-ghz vcpu-info.valid-threads-per-core=1`,
	reflect.TypeFor[instanceView](): `affinity capacity-reservation-id host-id iam-instance-profile.arn
		iam-instance-profile.id instance-lifecycle network-performance-options.bandwidth-weighting=default
		operator.managed=false operator.principal outpost-arn placement-partition-number product-code product-code.type
		requester-id spot-instance-request-id tpm-support usage-operation usage-operation-update-time
		capacity-reservation-specification.capacity-reservation-target.capacity-reservation-id
		capacity-reservation-specification.capacity-reservation-target.capacity-reservation-resource-group-arn
		network-interface.addresses.association.carrier-ip network-interface.addresses.association.customer-owned-ip
		network-interface.association.carrier-ip network-interface.association.customer-owned-ip
		network-interface.deny-all-igw-traffic=false network-interface.ipv4-prefixes.ipv4-prefix
		network-interface.ipv6-native=false
		network-interface.ipv6-prefixes.ipv6-prefix network-interface.operator.managed=false
		network-interface.operator.principal network-interface.outpost-arn`,
	reflect.TypeFor[interfaceView]():      `operator.managed=false operator.principal`,
	reflect.TypeFor[modificationView]():   `originalMultiAttachEnabled targetMultiAttachEnabled`,
	reflect.TypeFor[profileAssociation](): `instance-id state`,
	reflect.TypeFor[snapshotView]():       `owner-alias transfer-type`,
	reflect.TypeFor[subnetView]():         `customer-owned-ipv4-pool enable-lni-at-device-index outpost-arn`,
	reflect.TypeFor[tableView](): `association.gateway-id route.destination-prefix-list-id
		route.egress-only-internet-gateway-id route.transit-gateway-id route.vpc-peering-connection-id`,
	reflect.TypeFor[versionView](): `ebs-optimized=false host-resource-group-arn iam-instance-profile kernel-id
		license-configuration-arn network-card-index ram-disk-id`,
	reflect.TypeFor[volumeView](): `fast-restored=false operator.managed=false operator.principal`,
	reflect.TypeFor[zoneView]():   `message parent-zone-id parent-zone-name parent-zoneID parent-zoneName`,
}

// fixedFilter returns the value of one of the fixedFilters, which is "" for an absent feature.
func fixedFilter(view reflect.Type, name string) (value string, ok bool) {
	for word := range strings.FieldsSeq(fixedFilters[view]) {
		if known, value, _ := strings.Cut(word, "="); known == name {
			return value, true
		}
	}
	return "", false
}
