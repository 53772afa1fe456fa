//! The admin endpoints and charts that an image adds while the admin listener is already running.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use http_server::page::Chart;
use http_server::{AdminCall, Endpoint, calls};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;

/// The additions of the image to the admin interface.
#[derive(Debug, Default)]
pub struct ImageCalls {
    routes: Mutex<Routes>,
    charts: Mutex<&'static [Chart]>,
    error_charts: Mutex<&'static [Chart]>,
}

#[derive(Debug, Default)]
struct Routes {
    endpoints: Vec<Endpoint>,
    router: Router,
}

impl ImageCalls {
    /// Adds admin endpoints, whose handlers get `state`.
    pub fn add<S: Clone + Send + Sync + 'static>(&self, calls: &[AdminCall<S>], state: S) {
        let Routes { endpoints, router } = &mut *self.routes.lock();
        endpoints.extend(calls.iter().map(AdminCall::endpoint));
        *router = std::mem::take(router).merge(calls::router(calls).with_state(state));
    }

    /// Chooses the image's own charts on the web UI.
    pub fn set_charts(&self, charts: &'static [Chart]) {
        *self.charts.lock() = charts;
    }

    /// Chooses further charts, which are red while their value is above zero.
    pub fn set_error_charts(&self, charts: &'static [Chart]) {
        *self.error_charts.lock() = charts;
    }

    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        self.routes.lock().endpoints.clone()
    }

    pub(crate) fn charts(&self) -> &'static [Chart] {
        *self.charts.lock()
    }

    pub(crate) fn error_charts(&self) -> &'static [Chart] {
        *self.error_charts.lock()
    }
}

/// Passes a request to the endpoints that the image has added so far.
pub(crate) async fn serve(State(calls): State<Arc<ImageCalls>>, request: Request) -> Response {
    let router = calls.routes.lock().router.clone();
    let Ok(response) = TowerToHyperService::new(router).call(request).await;
    response
}
