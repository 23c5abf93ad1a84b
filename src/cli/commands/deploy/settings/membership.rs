//! What a deployed version records about its site, in lines of its file `deployed`. It is pure.
//!
//! ```text
//! site north      `.` stands for the application's folder itself
//! own PRICE       a variable or file that came from the site's folder
//! ```

use std::collections::BTreeSet;

use super::site::Site;

const NO_SITE: &str = ".";

#[derive(Clone, Default)]
pub(crate) struct DeployedSiteInfo {
    /// The site for which the version was deployed; `None` if an older `deploy` did not record that.
    pub(crate) site: Option<Site>,
    /// The names of the site's own variables and files, which override the shared ones.
    pub(crate) own: BTreeSet<String>,
}

impl DeployedSiteInfo {
    pub(crate) fn parse(text: &str) -> Self {
        let mut membership = Self::default();
        for (key, value) in text.lines().filter_map(|line| line.split_once(' ')) {
            membership.note(key, value);
        }
        membership
    }

    pub(crate) fn note(&mut self, key: &str, value: &str) {
        match key {
            "site" => self.site = Some(Site { name: (value != NO_SITE).then(|| value.to_owned()) }),
            "own" => self.own.extend([value.to_owned()]),
            _ => {}
        }
    }

    pub(crate) fn text(&self) -> String {
        let Some(site) = &self.site else { return String::new() };
        let mut text = format!("site {}\n", site.name.as_deref().unwrap_or(NO_SITE));
        for name in self.own.iter().filter(|name| !name.contains('\n')) {
            text += &format!("own {name}\n");
        }
        text
    }
}
