//! Helps an image to supervise commands in the container of an application.
//!
//! [`own_program`] brings the image's program there, and starts it again as a supervisor.
//! [`descendants`] finds and ends all processes that a command has started.

#![forbid(unsafe_code)]

pub mod descendants;
pub mod own_program;
