package driver

import "github.com/kilonova-cloud/kilonova/plugins/driver/proto"

func openDisksRequestToProto(in *OpenDisksRequest) *driverpb.OpenDisksRequest {
	return &driverpb.OpenDisksRequest{Spec: specToProto(in.Spec), Names: in.Names, Write: in.Write,
		Quiesce: in.Quiesce, Firmware: firmwareToProto(in.Firmware)}
}

func openDisksRequestFromProto(in *driverpb.OpenDisksRequest) *OpenDisksRequest {
	return &OpenDisksRequest{Spec: specFromProto(in.Spec), Names: in.Names, Write: in.Write, Quiesce: in.Quiesce,
		Firmware: firmwareFromProto(in.Firmware)}
}

func openedDisksToProto(in *OpenedDisks) *driverpb.OpenedDisks {
	return &driverpb.OpenedDisks{Disks: valuesToProto(in.Disks, openedDiskToProto), Running: in.Running,
		Frozen: in.Frozen, Firmware: firmwareToProto(&in.Firmware)}
}

func openedDisksFromProto(in *driverpb.OpenedDisks) *OpenedDisks {
	return &OpenedDisks{Disks: valuesFromProto(in.Disks, openedDiskFromProto), Running: in.Running,
		Frozen: in.Frozen, Firmware: value(firmwareFromProto(in.Firmware))}
}

func openedDiskToProto(in *OpenedDisk) *driverpb.OpenedDisk {
	return &driverpb.OpenedDisk{Name: in.Name, Socket: in.Socket, Export: in.Export, Size: in.Size}
}

func openedDiskFromProto(in *driverpb.OpenedDisk) *OpenedDisk {
	return &OpenedDisk{Name: in.Name, Socket: in.Socket, Export: in.Export, Size: in.Size}
}

func firmwareToProto(in *Firmware) *driverpb.Firmware {
	if in == nil {
		return nil
	}
	return &driverpb.Firmware{UefiVariables: in.UEFIVariables, TpmState: in.TPMState}
}

func firmwareFromProto(in *driverpb.Firmware) *Firmware {
	if in == nil {
		return nil
	}
	return &Firmware{UEFIVariables: in.UefiVariables, TPMState: in.TpmState}
}
