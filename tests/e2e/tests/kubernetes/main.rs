//! Uses and breaks the recipes and the components on a real Kubernetes node, which `cargo xtask kubernetes` starts.
//!
//! The module `short` runs in CI.

#![cfg(test)]

mod components;
mod cron_job;
mod helm;
mod jobs;
mod leader_exec;
mod leader_service;
mod leaders;
mod manual;
mod nodes;
mod policies;
mod probes;
mod prometheus;
mod raft;
mod recipes;
mod replicas;
mod shop;
mod short;
mod sidecars;
mod singleton;
mod typos;

/// The directory with the manifests of these tests, from the root of the workspace.
const WORKLOADS: &str = "tests/e2e/tests/kubernetes/workloads";
