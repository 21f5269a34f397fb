//! Devices for which there is no driver.

use virtio::transport::{Advice, Place, Purpose, Unsupported};

use super::*;

#[test]
fn devices_without_a_driver_are_named() {
    let advice = |purpose, devices: &[(u16, u16, u32)]| {
        let spaces = (1..).zip(devices).fold(Spaces::default(), |spaces, (slot, device)| {
            let mut space = empty(device.1, device.0);
            space.words[2] = device.2 << 16;
            spaces.with(0, slot, space)
        });
        Advice(purpose, &Pci::new(spaces).discover().1).to_string()
    };
    let (nvme, sata) = ((0x1b36, 0x10, 0x108), (0x8086, 0x2922, 0x106));
    let machine =
        [nvme, (0x15ad, 0x7b0, 0x200), (0x1234, 0x1111, 0x300), (0x1af4, 0x1042, 0x100), sata];
    assert_eq!(
        advice(Purpose::Disks, &machine),
        "; there is no driver for the NVMe controller at 00:01.0 or the SATA controller at 00:05.0: \
         attach all drives with virtio-blk or virtio-scsi"
    );
    assert_eq!(
        advice(Purpose::Network, &machine),
        "; there is no driver for the vmxnet3 NIC at 00:02.0: change the model of the NIC to virtio"
    );
    assert_eq!(advice(Purpose::Network, &[nvme]), "");
    assert!(advice(Purpose::Disks, &[nvme; 30]).contains("00:04.0 or 26 more: attach"));
}

#[test]
fn a_legacy_device_is_told_from_a_broken_one() {
    let memory = Memory::new();
    let error = |id| open_alone(empty(id, 0x1af4), &memory).unwrap_err();
    assert_eq!(
        [0x1000, 0x1041].map(error),
        [PciDeviceError::Legacy, PciDeviceError::MissingStructure(2)]
    );
    let legacy = |kind| Unsupported::legacy(kind, Place::Pci(NIC.device_function));
    let advice = Advice(Purpose::Network, legacy(DeviceType::Network).as_slice()).to_string();
    assert!(advice.contains("virtio-net device at 00:03.0: turn on virtio 1.0"), "{advice}");
    assert_eq!(legacy(DeviceType::EntropySource), None);
}
