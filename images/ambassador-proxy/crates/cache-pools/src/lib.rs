//! The settings and state of a pool of Redis or memcached servers, which all workers of ambassador-proxy share.
//!
//! | module | job |
//! | --- | --- |
//! | [`index`] | the types that identify pools and servers |
//! | [`config`] | the settings of a pool |
//! | [`placement`] | finds the server that has a key |
//! | [`slots`] | does the same for a Redis Cluster |
//! | [`ejection`] | counts the failures of servers, and ejects those that fail too often |
//! | [`cursors`] | encodes the cursors of `SCAN` |
//! | [`databases`] | notices that clients use one database under two numbers |
//! | [`rejections`] | remembers rejected requests that a setting would allow |
//! | [`counters`] | the statistics of workers, pools and servers |

pub mod config;
pub mod counters;
pub mod cursors;
pub mod databases;
pub mod ejection;
pub mod index;
pub mod placement;
pub mod rejections;
pub mod slots;
