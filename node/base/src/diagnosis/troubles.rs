//! What a node finds wrong with itself. It judges its own [`Readings`], and tells the node that makes a diagnosis.

use super::{
    Details, Facts,
    findings::{FEWEST, Finding, whole_seconds},
    kinds::Kind,
    vitals::CHECK_PASSWORDS,
};
use shoal_peer::message::Trouble;
use shoal_proto::types::RegionStatus;
use std::time::Duration;

const DAY: u64 = 24 * 3600;
/// How long before a certificate expires its operator is told.
#[doc(hidden)]
pub const EXPIRES_SOON: Duration = Duration::from_secs(14 * DAY);
/// A read of a client or of flash is slow beyond this.
pub const SLOW_READ: Duration = Duration::from_millis(10);
/// Comparisons with a region are behind beyond this.
const BEHIND: Duration = Duration::from_secs(120);
/// A change of the ring record reaches every node sooner.
const RING_SPREAD: Duration = Duration::from_secs(60);
/// So many wrong passwords in ten minutes are no typing errors.
const GUESSES: u64 = 30;
/// Even an orderly restart of a home costs a few misses without it, and a node that has just started has few reads beside them.
const FEWEST_MISSES_WITHOUT_HOME: u64 = 50;
/// After so long without a backup, the schedule has been ended on purpose.
const NO_MORE_BACKUPS: Duration = Duration::from_secs(7 * DAY);

/// What a node reads off its parts.
#[derive(Debug, Default)]
pub struct Readings {
    pub uptime: Duration,
    /// How much its counters have grown in the last ten minutes, and in the last whole minute.
    pub ten_minutes: Counts,
    pub minute: Counts,
    /// The time until its certificate or one of the issuers expires, once it is time to renew that.
    pub certificate_left: Option<Duration>,
    /// Why it has refused changes of its files.
    pub refused_files: Vec<String>,
    /// It lets everybody in, because its tokens file is empty.
    pub lacks_tokens: bool,
    pub regions: Vec<RegionStatus>,
    /// A living node with another ring record, and for how long there has been one.
    pub other_ring: Option<(String, Duration)>,
    pub misses_members: bool,
    pub tombstone_pressure: f64,
    /// It has asked the coordinators to slow guarded writes down.
    pub limits_writes: bool,
    pub hot_keys: u64,
    /// The last home without which it has reported a miss.
    pub late_home: Option<String>,
}

const WRITE_LESS: &str = "Keys expire, are deleted or are evicted faster than their owners can agree on them: add memory, or write them at ONE";

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The counters that troubles are judged by.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct Counts { $($(#[$doc])* pub $name: u64,)* }

        impl Counts {
            pub fn since(&self, earlier: &Self) -> Self {
                Self { $($name: self.$name.saturating_sub(earlier.$name),)* }
            }
        }
    };
}

counts! {
    reads,
    slow_reads,
    misses_without_home,
    flash_reads,
    flash_read_nanos,
    flash_errors,
    /// The values that flash could not take.
    flash_refused,
    dropped_tombstones,
    dropped_hints,
    region_gaps,
    wrong_passwords,
}

#[derive(Default)]
struct Found(Vec<Trouble>);

impl Found {
    fn add(&mut self, kind: Kind, problem: impl Into<String>, remedy: &str) {
        self.0.push(Trouble { kind: kind.name().into(), problem: problem.into(), remedy: remedy.into() });
    }
}

impl Readings {
    pub fn troubles(&self) -> Vec<Trouble> {
        let mut found = Found::default();
        self.of_security(&mut found);
        self.of_regions(&mut found);
        self.of_copies(&mut found);
        self.of_flash(&mut found);
        self.of_load(&mut found);
        found.0
    }

    fn of_security(&self, found: &mut Found) {
        let remedy = "Replace the files; the node reloads them by itself";
        match self.certificate_left {
            Some(Duration::ZERO) => {
                let problem =
                    "has an expired certificate in its TLS chain, so clients and nodes may refuse it";
                found.add(
                    Kind::CertificateExpired,
                    problem,
                    &format!("{remedy}. Restart no node until then"),
                );
            }
            Some(left) if left < EXPIRES_SOON => {
                let days = left.as_secs().div_ceil(DAY).max(1);
                let time = if days == 1 { "a day".into() } else { format!("{days} days") };
                let problem = format!("has a certificate in its TLS chain that expires within {time}");
                found.add(Kind::CertificateExpires, problem, remedy);
            }
            _ => {}
        }
        if !self.refused_files.is_empty() {
            let problem =
                format!("keeps using what its files held before ({})", self.refused_files.join("; "));
            found.add(Kind::RefusedFiles, problem, "Correct the files before the node restarts");
        }
        if self.lacks_tokens {
            let remedy = "Add a token; the node reloads the file by itself";
            found.add(Kind::NoTokens, "lets every client in, because its tokens_file has no tokens", remedy);
        }
        if let count @ GUESSES.. = self.ten_minutes.wrong_passwords {
            let problem = format!("has turned away {count} wrong or removed passwords within 10 minutes");
            found.add(Kind::FailedLogins, problem, CHECK_PASSWORDS);
        }
    }

    fn of_regions(&self, found: &mut Found) {
        for RegionStatus { name, problem, behind, .. } in &self.regions {
            let behind = behind.unwrap_or(self.uptime);
            if let Some(why) = problem {
                let remedy = "Check the network and the region secret; writes do not cross until then";
                found.add(Kind::RegionDown, format!("has no link to region {name} ({why})"), remedy);
            } else if behind > BEHIND {
                let problem = format!("is {} behind region {name}", whole_seconds(behind));
                found.add(
                    Kind::RegionBehind,
                    problem,
                    "Start the members that are down there, or raise region_rate",
                );
            }
        }
        if self.ten_minutes.region_gaps > 0 {
            let problem =
                "has missed deletions that another region has dropped, so expect misses or stale values";
            found.add(Kind::RegionGap, problem, "More memory in that region bridges a longer outage");
        }
    }

    fn of_copies(&self, found: &mut Found) {
        if let Some((node, time)) = self.other_ring.as_ref().filter(|(_, time)| *time >= RING_SPREAD) {
            let problem = format!("has held another ring record than {node} for {}", whole_seconds(*time));
            found.add(Kind::OtherRing, problem, "Check that both can dial each other, and read their logs");
        }
        let remedy = "Bring absent members back, remove them, or add memory";
        if self.tombstone_pressure > 1.0 {
            let problem = "evicts values to make room for tombstones";
            let (problem, remedy) = match (self.misses_members, self.limits_writes) {
                (_, true) => (format!("{problem}, and slows writers down"), WRITE_LESS),
                (true, false) => (format!("{problem} while a member is down"), remedy),
                (false, false) => (format!("{problem}, although all members are up"), WRITE_LESS),
            };
            found.add(Kind::TombstonePressure, problem, remedy);
        }
        if self.ten_minutes.dropped_tombstones > 0 && self.misses_members {
            let problem =
                "drops tombstones while a member is down, so keys that were deleted at ONE may return";
            found.add(Kind::DroppedTombstones, problem, remedy);
        }
        if let count @ 1.. = self.ten_minutes.dropped_hints {
            let problem =
                format!("has dropped {count} hints within 10 minutes, so reads at ONE may be stale");
            found.add(Kind::DroppedHints, problem, "Anti-entropy mends that once all owners are up");
        }
    }

    fn of_flash(&self, found: &mut Found) {
        let Counts { flash_reads, flash_read_nanos, flash_refused, .. } = self.minute;
        if let count @ 1.. = self.ten_minutes.flash_errors {
            let problem =
                format!("has failed {count} reads or writes of flash within 10 minutes, which evicts values");
            found.add(Kind::FlashFailing, problem, "Its log has the cause; check the device of flash_dir");
        }
        if flash_reads >= FEWEST && Duration::from_nanos(flash_read_nanos / flash_reads) > SLOW_READ {
            let remedy = "Check the device; more memory or more nodes spare it reads";
            found.add(Kind::FlashSlow, "takes more than 10 ms for the average read of flash", remedy);
        }
        if flash_refused > 0 {
            let remedy = "Raise flash_write_rate, or use a faster device";
            found.add(Kind::FlashRefuses, "evicts values faster than flash takes them", remedy);
        }
    }

    fn of_load(&self, found: &mut Found) {
        let count = self.ten_minutes.misses_without_home;
        let are_many = count >= FEWEST_MISSES_WITHOUT_HOME && count > self.ten_minutes.reads / 1_000;
        if let Some(home) = self.late_home.as_ref().filter(|_| are_many) {
            let problem = format!(
                "has reported {count} misses within 10 minutes without an answer from the keys' home, last from {home}"
            );
            found.add(Kind::LateHome, problem, "Check that node for pauses, a processor quota or a bad link");
        }
        let Counts { reads, slow_reads, .. } = self.minute;
        if slow_reads >= FEWEST && slow_reads > reads / 100 {
            let problem =
                format!("took more than 10 ms for {slow_reads} of {reads} reads in the last minute");
            found.add(
                Kind::SlowReads,
                problem,
                "`shoal top` shows them, and the owners that they waited for",
            );
        }
        if self.hot_keys > 0 {
            found.add(
                Kind::HotKeys,
                "answers reads of hot keys from copies",
                "`shoal hotkeys` names the keys",
            );
        }
    }
}

pub(super) fn findings<'a>(facts: &'a Facts, details: &Details) -> Vec<Finding<'a>> {
    let told = || facts.nodes.iter().filter_map(|node| Some((node, details.troubles.get(&node.id)?)));
    let found = told().flat_map(|(node, troubles)| {
        troubles
            .found
            .iter()
            .map(move |it| Finding::new(Kind::named(&it.kind), node, it.problem.clone(), &it.remedy))
    });
    let newest_backup =
        told().filter_map(|(node, it)| Some((node, it.backup?))).min_by_key(|(_, (age, _))| *age);
    let old_backup = newest_backup
        .filter(|(_, (age, interval))| {
            *age / 2 > *interval && age.saturating_sub(*interval) < NO_MORE_BACKUPS
        })
        .map(|(node, (age, _))| {
            let problem = format!("knows of the newest backup, which is {} old", whole_seconds(age));
            Finding::new(
                Kind::OldBackup,
                node,
                problem,
                "`shoal backup --every` has stopped or fails; its output has the cause",
            )
        });
    found.chain(old_backup).collect()
}
