//! The points of one chart, in bounded memory.
//!
//! A line has each change of its value, as long as those are few. Beyond that, the time that it covers is
//! divided into buckets. Each bucket keeps its last value, its lowest and its highest number, and one point
//! for each other value. So a single spike or pulse stays visible in the chart of a week.

use fogfun_core::admin::AdminValue;

/// The most points of a finished line: about one for each pixel of the widest chart.
const POINTS_MAX: usize = 1_200;
/// A finished line with more points is divided into this many buckets. Each keeps about three points of a
/// number, and at most two of a bool.
const BUCKETS: u64 = 300;
/// The newest points are always kept, because they tell since when the state has had its last value.
const EXACT_POINTS: usize = 4;
/// The most values of a bucket that are not numbers. An enum rarely has more members.
const CHOICES_PER_BUCKET_MAX: usize = 64;

#[derive(Default)]
pub(super) struct ChartLine {
    /// The newest first.
    points: Vec<ChartPoint>,
    /// The duration of a bucket, once the line has been thinned.
    bucket_ms: Option<u64>,
}

/// The state has the value from this time until the next point.
#[derive(Clone)]
pub(super) struct ChartPoint {
    pub(super) unix_ms: u64,
    pub(super) value: ChartValue,
}

#[derive(Clone, PartialEq)]
pub(super) enum ChartValue {
    /// The state has no value that its chart can show.
    Absent,
    Number(f64),
    Choice(AdminValue),
}

impl ChartLine {
    pub(super) fn oldest(&self) -> Option<&ChartPoint> {
        self.points.last()
    }

    /// Adds an older point. The first point stays as it is, because it marks the end of the chart.
    pub(super) fn add(&mut self, point: ChartPoint) {
        if self.points.len() >= 2 * POINTS_MAX {
            // The span still grows, so the line is thinned again and again. With powers of two, each larger
            // bucket consists of whole smaller ones.
            let bucket_ms = self.span_ms().div_ceil(2 * BUCKETS).next_power_of_two();
            self.thin(bucket_ms);
        }
        match &mut self.points[..] {
            [_, .., oldest] if oldest.value == point.value => *oldest = point,
            _ => self.points.push(point),
        }
    }

    /// Repeats the oldest point, so that it keeps its time when older points of its value follow. A repeated
    /// value tells the reader that the switch happened at some time between this point and the next.
    pub(super) fn mark_last_seen(&mut self) {
        self.points.extend(self.points.last().cloned());
    }

    /// Returns the points, the newest first.
    pub(super) fn finish(mut self) -> Vec<ChartPoint> {
        if self.points.len() > POINTS_MAX || self.bucket_ms.is_some() {
            self.thin(self.span_ms().div_ceil(BUCKETS));
        }
        self.points
    }

    fn span_ms(&self) -> u64 {
        let times = || self.points.iter().map(|point| point.unix_ms);
        times().max().unwrap_or(0) - times().min().unwrap_or(0)
    }

    fn thin(&mut self, bucket_ms_min: u64) {
        let mut bucket_ms = bucket_ms_min.max(self.bucket_ms.unwrap_or(1));

        // An enum with many values, or a clock that was set back, needs larger buckets.
        self.thin_to(bucket_ms);
        while self.points.len() > POINTS_MAX {
            bucket_ms *= 2;
            self.thin_to(bucket_ms);
        }
    }

    /// Keeps the oldest point too, because it marks the beginning of the chart.
    fn thin_to(&mut self, bucket_ms: u64) {
        self.bucket_ms = Some(bucket_ms);
        let Some((exact, [between @ .., oldest])) = self.points.split_at_checked(EXACT_POINTS) else {
            return;
        };

        let mut kept = exact.to_vec();
        for bucket in between.chunk_by(|one, other| one.unix_ms / bucket_ms == other.unix_ms / bucket_ms) {
            kept.extend(outline(bucket).into_iter().map(|position| bucket[position].clone()));
        }
        kept.push(oldest.clone());
        self.points = kept;
    }
}

impl ChartValue {
    pub(super) fn number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Absent | Self::Choice(_) => None,
        }
    }
}

/// Returns the positions of the points that a bucket keeps, in their order.
fn outline(bucket: &[ChartPoint]) -> Vec<usize> {
    let mut kept = vec![0];
    for (position, point) in bucket.iter().enumerate().filter(|(_, point)| point.value.number().is_none()) {
        if kept.len() < CHOICES_PER_BUCKET_MAX && kept.iter().all(|known| bucket[*known].value != point.value)
        {
            kept.push(position);
        }
    }

    let numbers =
        bucket.iter().enumerate().filter_map(|(position, point)| Some((position, point.value.number()?)));
    let by_number = |one: &(usize, f64), other: &(usize, f64)| one.1.total_cmp(&other.1);
    let extremes = [numbers.clone().min_by(by_number), numbers.max_by(by_number)];
    kept.extend(extremes.into_iter().flatten().map(|(position, _)| position));

    kept.sort_unstable();
    kept.dedup();
    kept
}
