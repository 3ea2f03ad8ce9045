//! The engine on tokio, without type parameters.

use std::sync::Arc;

use futures::future::BoxFuture;
use openraft::TokioRuntime;
use zephyrfs_core::Engine;

use crate::engine::{Options, RaftEngine, StartError};
use crate::error::StoreError;
use crate::peers::PeerService;

/// The production engine. Clones share it.
///
/// Generic code and `async fn` are compiled in each crate that uses them. These methods return trait objects and are not
/// inlined, so openraft is compiled only here.
#[derive(Clone)]
pub struct DurableEngine(Arc<RaftEngine<TokioRuntime>>);

impl DurableEngine {
    /// See [`RaftEngine::start`].
    #[inline(never)]
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async { RaftEngine::start(options).await.map(Self) })
    }

    /// Returns the engine for the service.
    #[inline(never)]
    pub fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.0) as _
    }

    /// See [`RaftEngine::peer_service`].
    #[inline(never)]
    pub fn peer_service(&self) -> Arc<dyn PeerService> {
        self.0.peer_service()
    }

    /// See [`RaftEngine::recovered`].
    #[inline(never)]
    pub fn recovered(&self) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(self.0.recovered())
    }

    /// See [`RaftEngine::transfer_leadership`].
    #[inline(never)]
    pub fn transfer_leadership(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.transfer_leadership())
    }

    /// See [`RaftEngine::stop`].
    #[inline(never)]
    pub fn stop(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.0.stop())
    }
}
