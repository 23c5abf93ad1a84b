//! The map, and the records from and to the apps.

use serde::{Deserialize, Serialize};

/// The side of the square map, in cells.
const MAP_CELLS: u8 = 4;

/// A cell of the map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) column: u8,
    pub(crate) row: u8,
}

/// From a passenger's app: `{"passenger":"ann","from":{"column":0,"row":1},"to":{"column":3,"row":2}}`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Route {
    pub(crate) from: Place,
    pub(crate) to: Place,
}

/// From a driver's app: `{"driver":"bob","says":"accept","ride":"ann-1"}`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "says", rename_all = "kebab-case")]
pub(crate) enum DriverSays {
    /// The driver's position. The first report also makes the driver available.
    At { place: Place },
    /// The driver accepts the offered ride.
    Accept { ride: String },
    /// The driver declines the offered ride.
    Decline { ride: String },
    /// The driver has dropped the passenger off at `place`.
    DropOff { ride: String, place: Place },
}

/// A record under the topic of its subject: `news/driver/bob {"took":"ann-1"}`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum News {
    /// A ride was asked for.
    Requested,
    /// A ride has this driver.
    Driver(String),
    /// A ride is over.
    Ended,
    /// A driver is asked to take a ride.
    Offered { ride: String, from: Place, to: Place },
    /// A driver has this ride.
    Took(String),
    /// A driver is free again.
    Finished(String),
    /// A passenger's n-th ride is over.
    Arrived(u32),
}

impl Place {
    /// The id of this place's cell.
    pub(crate) fn id(self) -> String {
        format!("{}-{}", self.column, self.row)
    }

    /// All cells by distance, beginning with this one.
    pub(crate) fn nearest_first(self) -> Vec<Self> {
        let rows = |column| (0..MAP_CELLS).map(move |row| Self { column, row });
        let mut cells: Vec<Self> = (0..MAP_CELLS).flat_map(rows).collect();
        cells.sort_by_key(|cell| cell.column.abs_diff(self.column) + cell.row.abs_diff(self.row));
        cells
    }
}
