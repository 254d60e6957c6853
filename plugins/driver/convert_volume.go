package driver

import (
	driverpb "github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func volumeRequestToProto(in *VolumeRequest) *driverpb.VolumeRequest {
	if in == nil {
		return nil
	}
	return &driverpb.VolumeRequest{
		Ref:    refToProto(&in.InstanceRef),
		Volume: volumeToProto(&in.Volume),
	}
}

func volumeRequestFromProto(in *driverpb.VolumeRequest) *VolumeRequest {
	if in == nil {
		return nil
	}
	return &VolumeRequest{
		InstanceRef: refFromProto(in.Ref),
		Volume:      value(volumeFromProto(in.Volume)),
	}
}

func swapVolumeRequestToProto(in *SwapVolumeRequest) *driverpb.SwapVolumeRequest {
	if in == nil {
		return nil
	}
	return &driverpb.SwapVolumeRequest{
		Ref: refToProto(&in.InstanceRef),
		Old: volumeToProto(&in.Old),
		New: volumeToProto(&in.New),
	}
}

func swapVolumeRequestFromProto(in *driverpb.SwapVolumeRequest) *SwapVolumeRequest {
	if in == nil {
		return nil
	}
	return &SwapVolumeRequest{
		InstanceRef: refFromProto(in.Ref),
		Old:         value(volumeFromProto(in.Old)),
		New:         value(volumeFromProto(in.New)),
	}
}

func extendVolumeRequestToProto(in *ExtendVolumeRequest) *driverpb.ExtendVolumeRequest {
	if in == nil {
		return nil
	}
	return &driverpb.ExtendVolumeRequest{
		Ref:       refToProto(&in.InstanceRef),
		VolumeId:  in.VolumeID,
		SizeBytes: in.SizeBytes,
	}
}

func extendVolumeRequestFromProto(in *driverpb.ExtendVolumeRequest) *ExtendVolumeRequest {
	if in == nil {
		return nil
	}
	return &ExtendVolumeRequest{
		InstanceRef: refFromProto(in.Ref),
		VolumeID:    in.VolumeId,
		SizeBytes:   in.SizeBytes,
	}
}

func snapshotRequestToProto(in *SnapshotRequest) *driverpb.SnapshotRequest {
	if in == nil {
		return nil
	}
	return &driverpb.SnapshotRequest{
		Ref:     refToProto(&in.InstanceRef),
		Path:    in.Path,
		Format:  in.Format,
		Quiesce: in.Quiesce,
		Key:     []byte(in.Key),
	}
}

func snapshotRequestFromProto(in *driverpb.SnapshotRequest) *SnapshotRequest {
	if in == nil {
		return nil
	}
	return &SnapshotRequest{
		InstanceRef: refFromProto(in.Ref),
		Path:        in.Path,
		Format:      in.Format,
		Quiesce:     in.Quiesce,
		Key:         string(in.Key),
	}
}

func volumeSnapshotRequestToProto(in *VolumeSnapshotRequest) *driverpb.VolumeSnapshotRequest {
	if in == nil {
		return nil
	}
	return &driverpb.VolumeSnapshotRequest{
		Ref:        refToProto(&in.InstanceRef),
		VolumeId:   in.VolumeID,
		SnapshotId: in.SnapshotID,
		NewFile:    in.NewFile,
		Format:     in.Format,
	}
}

func volumeSnapshotRequestFromProto(in *driverpb.VolumeSnapshotRequest) *VolumeSnapshotRequest {
	if in == nil {
		return nil
	}
	return &VolumeSnapshotRequest{
		InstanceRef: refFromProto(in.Ref),
		VolumeID:    in.VolumeId,
		SnapshotID:  in.SnapshotId,
		NewFile:     in.NewFile,
		Format:      in.Format,
	}
}

func shareRequestToProto(in *ShareRequest) *driverpb.ShareRequest {
	if in == nil {
		return nil
	}
	return &driverpb.ShareRequest{
		Ref:      refToProto(&in.InstanceRef),
		ShareId:  in.ShareID,
		Export:   in.Export,
		Protocol: in.Protocol,
		Tag:      in.Tag,
	}
}

func shareRequestFromProto(in *driverpb.ShareRequest) *ShareRequest {
	if in == nil {
		return nil
	}
	return &ShareRequest{
		InstanceRef: refFromProto(in.Ref),
		ShareID:     in.ShareId,
		Export:      in.Export,
		Protocol:    in.Protocol,
		Tag:         in.Tag,
	}
}

func volumeToProto(in *Volume) *driverpb.Volume {
	if in == nil {
		return nil
	}
	out := &driverpb.Volume{
		Id:         in.ID,
		Device:     in.Device,
		Bus:        in.Bus,
		Serial:     in.Serial,
		Cdrom:      in.CDROM,
		ReadOnly:   in.ReadOnly,
		Shared:     in.Shared,
		BootIndex:  int64(in.BootIndex),
		SizeBytes:  in.SizeBytes,
		Cache:      string(in.Cache),
		Limits:     volumeLimitsToProto(in.Limits),
		Encryption: volumeEncryptionToProto(in.Encryption),
	}
	switch in.Kind() {
	case VolumeFile:
		out.Kind = &driverpb.Volume_File{File: fileVolumeToProto(in.File)}
	case VolumeBlock:
		out.Kind = &driverpb.Volume_Block{Block: blockVolumeToProto(in.Block)}
	case VolumeNBD:
		out.Kind = &driverpb.Volume_Nbd{Nbd: nbdVolumeToProto(in.NBD)}
	case VolumeRBD:
		out.Kind = &driverpb.Volume_Rbd{Rbd: rbdVolumeToProto(in.RBD)}
	case VolumeISCSI:
		out.Kind = &driverpb.Volume_Iscsi{Iscsi: iscsiVolumeToProto(in.ISCSI)}
	case VolumeSMB:
		out.Kind = &driverpb.Volume_Smb{Smb: smbVolumeToProto(in.SMB)}
	case VolumeNFS:
		out.Kind = &driverpb.Volume_Nfs{Nfs: nfsVolumeToProto(in.NFS)}
	case VolumeNVMe:
		out.Kind = &driverpb.Volume_Nvme{Nvme: nvmeVolumeToProto(in.NVMe)}
	}
	return out
}

func volumeFromProto(in *driverpb.Volume) *Volume {
	if in == nil {
		return nil
	}
	return &Volume{
		ID:         in.Id,
		Device:     in.Device,
		Bus:        in.Bus,
		Serial:     in.Serial,
		CDROM:      in.Cdrom,
		ReadOnly:   in.ReadOnly,
		Shared:     in.Shared,
		BootIndex:  int(in.BootIndex),
		SizeBytes:  in.SizeBytes,
		Cache:      CacheMode(in.Cache),
		Limits:     volumeLimitsFromProto(in.Limits),
		Encryption: volumeEncryptionFromProto(in.Encryption),
		File:       fileVolumeFromProto(in.GetFile()),
		Block:      blockVolumeFromProto(in.GetBlock()),
		NBD:        nbdVolumeFromProto(in.GetNbd()),
		RBD:        rbdVolumeFromProto(in.GetRbd()),
		ISCSI:      iscsiVolumeFromProto(in.GetIscsi()),
		SMB:        smbVolumeFromProto(in.GetSmb()),
		NFS:        nfsVolumeFromProto(in.GetNfs()),
		NVMe:       nvmeVolumeFromProto(in.GetNvme()),
	}
}

func volumeLimitsToProto(in *VolumeLimits) *driverpb.VolumeLimits {
	if in == nil {
		return nil
	}
	return &driverpb.VolumeLimits{TotalBytes: in.TotalBytes, ReadBytes: in.ReadBytes, WriteBytes: in.WriteBytes,
		TotalIops: in.TotalIOPS, ReadIops: in.ReadIOPS, WriteIops: in.WriteIOPS}
}

func volumeLimitsFromProto(in *driverpb.VolumeLimits) *VolumeLimits {
	if in == nil {
		return nil
	}
	return &VolumeLimits{TotalBytes: in.TotalBytes, ReadBytes: in.ReadBytes, WriteBytes: in.WriteBytes,
		TotalIOPS: in.TotalIops, ReadIOPS: in.ReadIops, WriteIOPS: in.WriteIops}
}

func volumeEncryptionToProto(in *VolumeEncryption) *driverpb.VolumeEncryption {
	if in == nil {
		return nil
	}
	return &driverpb.VolumeEncryption{Format: in.Format, Passphrase: in.Passphrase}
}

func volumeEncryptionFromProto(in *driverpb.VolumeEncryption) *VolumeEncryption {
	if in == nil {
		return nil
	}
	return &VolumeEncryption{Format: in.Format, Passphrase: in.Passphrase}
}

func fileVolumeToProto(in *FileVolume) *driverpb.FileVolume {
	if in == nil {
		return nil
	}
	return &driverpb.FileVolume{Path: in.Path, Format: in.Format}
}

func fileVolumeFromProto(in *driverpb.FileVolume) *FileVolume {
	if in == nil {
		return nil
	}
	return &FileVolume{Path: in.Path, Format: in.Format}
}

func blockVolumeToProto(in *BlockVolume) *driverpb.BlockVolume {
	if in == nil {
		return nil
	}
	return &driverpb.BlockVolume{Path: in.Path}
}

func blockVolumeFromProto(in *driverpb.BlockVolume) *BlockVolume {
	if in == nil {
		return nil
	}
	return &BlockVolume{Path: in.Path}
}

func nbdVolumeToProto(in *NBDVolume) *driverpb.NBDVolume {
	if in == nil {
		return nil
	}
	return &driverpb.NBDVolume{Socket: in.Socket, Address: in.Address, Export: in.Export}
}

func nbdVolumeFromProto(in *driverpb.NBDVolume) *NBDVolume {
	if in == nil {
		return nil
	}
	return &NBDVolume{Socket: in.Socket, Address: in.Address, Export: in.Export}
}

func rbdVolumeToProto(in *RBDVolume) *driverpb.RBDVolume {
	if in == nil {
		return nil
	}
	return &driverpb.RBDVolume{Monitors: in.Monitors, Pool: in.Pool, Image: in.Image, User: in.User, Key: in.Key}
}

func rbdVolumeFromProto(in *driverpb.RBDVolume) *RBDVolume {
	if in == nil {
		return nil
	}
	return &RBDVolume{Monitors: in.Monitors, Pool: in.Pool, Image: in.Image, User: in.User, Key: in.Key}
}

func iscsiVolumeToProto(in *ISCSIVolume) *driverpb.ISCSIVolume {
	if in == nil {
		return nil
	}
	return &driverpb.ISCSIVolume{Portals: in.Portals, Iqn: in.IQN, Lun: int64(in.LUN), User: in.User,
		Password: in.Password, Initiator: in.Initiator, Paths: valuesToProto(in.Paths, iscsiPathToProto)}
}

func iscsiVolumeFromProto(in *driverpb.ISCSIVolume) *ISCSIVolume {
	if in == nil {
		return nil
	}
	return &ISCSIVolume{Portals: in.Portals, IQN: in.Iqn, LUN: int(in.Lun), User: in.User, Password: in.Password,
		Initiator: in.Initiator, Paths: valuesFromProto(in.Paths, iscsiPathFromProto)}
}

func iscsiPathToProto(in *ISCSIPath) *driverpb.ISCSIPath {
	return &driverpb.ISCSIPath{Portal: in.Portal, Iqn: in.IQN, Lun: int64(in.LUN)}
}

func iscsiPathFromProto(in *driverpb.ISCSIPath) *ISCSIPath {
	return &ISCSIPath{Portal: in.GetPortal(), IQN: in.GetIqn(), LUN: int(in.GetLun())}
}

func nvmeVolumeToProto(in *NVMeVolume) *driverpb.NVMeVolume {
	return &driverpb.NVMeVolume{Portals: in.Portals, Nqn: in.NQN, HostNqn: in.HostNQN, Uuid: in.UUID, Nguid: in.NGUID,
		Nsid: in.NSID}
}

func nvmeVolumeFromProto(in *driverpb.NVMeVolume) *NVMeVolume {
	if in == nil {
		return nil
	}
	return &NVMeVolume{Portals: in.Portals, NQN: in.Nqn, HostNQN: in.HostNqn, UUID: in.Uuid, NGUID: in.Nguid,
		NSID: in.Nsid}
}

func nfsVolumeToProto(in *NFSVolume) *driverpb.NFSVolume {
	return &driverpb.NFSVolume{Server: in.Server, Path: in.Path, Format: in.Format}
}

func nfsVolumeFromProto(in *driverpb.NFSVolume) *NFSVolume {
	if in == nil {
		return nil
	}
	return &NFSVolume{Server: in.Server, Path: in.Path, Format: in.Format}
}

func smbVolumeToProto(in *SMBVolume) *driverpb.SMBVolume {
	if in == nil {
		return nil
	}
	return &driverpb.SMBVolume{Share: in.Share, File: in.File, Format: in.Format, User: in.User, Password: in.Password}
}

func smbVolumeFromProto(in *driverpb.SMBVolume) *SMBVolume {
	if in == nil {
		return nil
	}
	return &SMBVolume{Share: in.Share, File: in.File, Format: in.Format, User: in.User, Password: in.Password}
}
