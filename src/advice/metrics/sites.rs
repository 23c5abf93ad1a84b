//! The metrics of a hub's sites.

use std::collections::BTreeMap;

use super::{Labels, MetricWriter};
use crate::sites::{SiteHealth, SiteSummary};

impl MetricWriter<'_> {
    pub(super) fn counts_of_sites(&mut self, sites: &[SiteSummary<'_>]) {
        let mut counts = SiteHealth::ALL.into_iter().map(|health| {
            let count = sites.iter().filter(|site| site.health() == health).count();
            (vec![("health", health.as_str().to_owned())], count as f64)
        });
        self.family("fogfun_sites", "Sites by their health.", &mut counts);
    }

    pub(super) fn each_site(&mut self, sites: &[SiteSummary<'_>]) {
        let help = "1, with the site's health and the versions that it has reported.";
        self.family("fogfun_site_info", help, &mut sites.iter().map(|site| (info(site), 1.0)));
        for (name, value, help) in VALUES {
            let mut samples = sites.iter().filter_map(|site| Some((labels(site), value(site)? as f64)));
            self.family(name, help, &mut samples);
        }
        for (name, kinds, help) in KINDS {
            self.family(name, help, &mut sites.iter().flat_map(|site| counted(site, kinds(site))));
        }
    }
}

/// A metric's name, the function that reads its value from a site, and its help text.
type SiteMetric<T> = (&'static str, fn(&SiteSummary<'_>) -> T, &'static str);

#[rustfmt::skip]
const VALUES: [SiteMetric<Option<u64>>; 4] = [
    ("fogfun_site_away_seconds", |of| if of.is_connected { Some(0) } else { Some(of.away_ms? / 1000) }, "How long the site has been offline."),
    ("fogfun_site_queued", |of| Some(of.queued), "Records that wait for the site."),
    ("fogfun_site_free_bytes", |of| of.report?.0.free_bytes, "Free space on the site's disk, as of its last report."),
    ("fogfun_site_report_age_seconds", |of| Some(of.report?.1 / 1000), "Time since the site's last report."),
];

#[rustfmt::skip]
const KINDS: [SiteMetric<Vec<String>>; 2] = [
    ("fogfun_site_problems", |of| of.problems.iter().map(|it| it.cause.kind().to_string()).collect(), "The site's problems, by kind."),
    ("fogfun_site_alarms", |of| of.report.iter().flat_map(|it| &it.0.alarms).map(|it| it.kind.to_string()).collect(), "The alarms in the site's last report, by kind."),
];

fn labels(site: &SiteSummary<'_>) -> Labels {
    vec![("site", site.name.to_owned())]
}

fn info(site: &SiteSummary<'_>) -> Labels {
    let report = site.report.map(|(report, _)| report);
    let mut labels = labels(site);
    labels.push(("health", site.health().as_str().to_owned()));
    labels.push(("fogfun", report.map(|it| it.fogfun_version.clone()).unwrap_or_default()));
    labels.push(("application", report.map(|it| it.application_version.clone()).unwrap_or_default()));
    labels
}

fn counted(site: &SiteSummary<'_>, kinds: Vec<String>) -> Vec<(Labels, f64)> {
    let mut counts = BTreeMap::<String, f64>::new();
    for kind in kinds {
        *counts.entry(kind).or_default() += 1.0;
    }
    counts.into_iter().map(|(kind, count)| ([labels(site), vec![("kind", kind)]].concat(), count)).collect()
}
