//! The service on a disk whose power may fail after any request.

mod settings;

use bootdisk::{Record, Slot, Start};
use bytes::Bytes;
use service::testing::Disk;
use service::{BootDisk, ImageSlot, MachineEffect};

use super::*;

const RECORD: u64 = 1_000;
const SLOTS: [ImageSlot; 2] = [
    ImageSlot { first_sector: 2_000, sectors: 16 },
    ImageSlot { first_sector: 3_000, sectors: 16 },
];
const PART: usize = 4_096;

struct World {
    service: MachineService,
    disk: Disk,
    /// The power fails after so many more requests.
    requests_left: usize,
}

impl World {
    /// Starts as the loader would.
    fn boot(mut disk: Disk) -> World {
        disk.crash();
        let mut record = Record::decode(disk.sector(RECORD));
        let start =
            record.trial.take().unwrap_or(Start { slot: record.image, trial_seconds: None });
        disk.sector(RECORD).copy_from_slice(&record.encode()[..SECTOR_BYTES]);
        let boot = Some(BootDisk { start, slots: SLOTS, record_sector: RECORD, record });
        let area = settings::start_with(&mut disk);
        let machine = Machine { disk_sectors: 100, memory_bytes: 1, boot, area: Some(area) };
        World {
            service: MachineService::new(machine, Pool::on_heap(1, PART)),
            disk,
            requests_left: usize::MAX,
        }
    }

    /// The status of the response; 0 if the power has failed.
    fn ask(&mut self, operation: &'static Operation, arguments: &[&[u8]]) -> u16 {
        self.ask_with_part(operation, arguments, None)
    }

    fn ask_with_part(
        &mut self,
        operation: &'static Operation,
        arguments: &[&[u8]],
        part: Option<http::BodyPart>,
    ) -> u16 {
        let arguments = arguments.iter().copied().map(Bytes::copy_from_slice).collect();
        let request: Request =
            Request { operation, arguments, part, caller: service::Caller::SYSTEM };
        self.service.handle_request(RequestId(1), request, Instant::ORIGIN);
        loop {
            match self.service.poll_effect(Instant::ORIGIN).unwrap() {
                Effect::Respond(_, response) => return response.to_http().status,
                Effect::Disk(_) if self.requests_left == 0 => return 0,
                Effect::Disk(request) => {
                    self.requests_left -= 1;
                    self.disk.requests.push_back(request);
                    self.service.handle_completion(self.disk.finish().unwrap());
                }
                Effect::Machine(MachineEffect::SeizeDisk(ticket)) => {
                    self.service.handle_outcome(ticket, Outcome::Granted, Instant::ORIGIN)
                }
                _ => {}
            }
        }
    }

    fn upload_as(&mut self, image: &[u8], claimed: &[u8]) -> u16 {
        let digest = crypto::Digest::of(claimed).to_string();
        let mut statuses = (0..).step_by(PART).zip(image.chunks(PART)).map(|(offset, part)| {
            let is_last = offset + PART >= image.len();
            let position = Some(http::BodyPart { connection: 7, offset, is_last });
            self.ask_with_part(&Operation::UploadImage, &[digest.as_bytes(), part], position)
        });
        statuses.find(|status| *status != service::NEXT_PART).unwrap()
    }

    fn disk(&self) -> &BootDisk {
        self.service.machine.boot.as_ref().unwrap()
    }
}

fn image(bytes: usize, filler: u8) -> Vec<u8> {
    [&b"\x7fELF"[..], &vec![filler; bytes - 4]].concat()
}

#[test]
fn an_image_stays_only_if_it_is_confirmed() {
    let mut world = World::boot(Disk::default());
    let new = image(5_000, 1);
    assert_eq!([world.ask(&Operation::TryImage, &[b""]), world.upload_as(&new, &new)], [409, 200]);
    for is_confirmed in [false, true] {
        assert_eq!(world.ask(&Operation::TryImage, &[b"5"]), 200);
        world = World::boot(world.disk);
        assert_eq!(world.disk().start, Start { slot: Slot::B, trial_seconds: Some(5) });
        assert_eq!(world.upload_as(&new, &new), 409, "the only good image would be lost");
        assert!(!is_confirmed || world.ask(&Operation::ConfirmImage, &[]) == 200);
        world = World::boot(world.disk);
        assert_eq!(world.disk().start.slot, if is_confirmed { Slot::B } else { Slot::A });
    }
}

#[test]
fn an_image_is_whole_whenever_the_record_names_it() {
    let images = [image(8_192, 1), image(8_192, 2)];
    for requests in 0..10 {
        let mut world = World::boot(Disk::default());
        assert_eq!(world.upload_as(&images[0], &images[0]), 200);
        world.requests_left = requests;
        let status = world.upload_as(&images[1], &images[1]);
        let mut world = World::boot(world.disk);
        let stored: Vec<u8> = (3_000..3_016).flat_map(|at| *world.disk.sector(at)).collect();
        let id = world.disk().record.id(Slot::B);
        assert!(id.is_none_or(|id| crypto::Digest::of(&stored).to_string().starts_with(id)));
        assert!(status == 0 || id.is_some() && stored == images[1]);
    }
}

#[test]
fn wrong_images_are_refused() {
    let mut world = World::boot(Disk::default());
    for (bytes, status) in [(8_192, 200), (8_193, 413), (100_000, 413)] {
        assert_eq!(world.upload_as(&image(bytes, 1), &image(bytes, 1)), status);
    }
    assert_eq!(
        [world.upload_as(b"text", b"text"), world.upload_as(&image(5_000, 1), b"other")],
        [400; 2]
    );
    assert_eq!(world.ask(&Operation::TryImage, &[b""]), 409);
    assert_eq!(*world.disk.sector(3_016), [0; SECTOR_BYTES], "it stays within its slot");
}

#[test]
fn only_a_seized_disk_is_written_and_only_its_data() {
    let mut world = World::boot(Disk::default());
    let write = |world: &mut World, sector: &str, bytes| {
        world.ask(&Operation::WriteDisk, &[sector.as_bytes(), &vec![1; bytes]])
    };
    assert_eq!([write(&mut world, "0", 512), world.ask(&Operation::SeizeDisk, &[])], [409, 200]);
    for (sector, bytes, status) in [
        ("92", PART, 200),
        ("93", PART, 400),
        ("0", 511, 400),
        ("0", PART + 512, 400),
        ("", 512, 400),
    ] {
        assert_eq!(write(&mut world, sector, bytes), status, "{sector} {bytes}");
    }
    assert_eq!(*world.disk.sector(99), [1; SECTOR_BYTES], "it is durable");
    let mut read = |sector: &str, count: &str| {
        world.ask(&Operation::ReadDisk, &[sector.as_bytes(), count.as_bytes()])
    };
    assert_eq!(
        [read("99", ""), read("100", ""), read("0", "9"), read("18446744073709551615", "1")],
        [200, 400, 400, 400]
    );
}
