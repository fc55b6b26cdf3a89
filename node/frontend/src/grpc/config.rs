//! The service `Config`.

use super::{GrpcFrontend, deadline, translate};
use crate::error_map;
use shoal_node_base::auth::Scope;
use shoal_node_coordinator::operations::ConfigChange;
use shoal_proto::{
    types::Quota,
    wire::admin::v1::{self as admin, change_config_request::Change, config_server::Config},
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Config for GrpcFrontend {
    async fn get_config(
        &self,
        request: Request<admin::GetConfigRequest>,
    ) -> Result<Response<admin::GetConfigResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let settings = self.dispatcher.config_editor().live.sources(request.get_ref().setting.as_deref());
        let settings = settings.map_err(|why| error_map::fault("setting", why))?.into_iter();
        let settings =
            settings.map(|(name, (value, cluster_wide))| admin::SettingValue { name, value, cluster_wide });
        let quotas = self.gate.auth.quotas.usage().into_iter().map(|(prefix, quota, usage)| {
            let [bytes, requests] = quota.limits();
            let quota = Some(admin::Quota { prefix, bytes, requests });
            admin::QuotaUsage { quota, bytes: usage.bytes, requests: usage.requests }
        });
        Ok(Response::new(admin::GetConfigResponse { settings: settings.collect(), quotas: quotas.collect() }))
    }

    async fn change_config(
        &self,
        request: Request<admin::ChangeConfigRequest>,
    ) -> Result<Response<admin::ChangeConfigResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let options = deadline::within(
            translate::options(0, request.get_ref().deadline_ms, 0)?,
            deadline::of(&request)?,
        );
        let editor = self.dispatcher.config_editor();
        let change = match request.into_inner().change {
            Some(Change::Setting(admin::SettingChange { name, value })) => {
                let (name, value) = editor
                    .live
                    .normalize(&name, value.as_deref())
                    .map_err(|why| error_map::fault("setting", why))?;
                ConfigChange::Setting(name, value)
            }
            Some(Change::Quota(it)) => ConfigChange::Quota(it.prefix, Quota::new(it.bytes, it.requests)),
            None => return Err(error_map::fault("change", "the request names no change".into())),
        };
        let (record, adopted) =
            editor.change(&change, &options).await.map_err(|error| error_map::status(&error))?;
        let (epoch, members) = (record.epoch(), record.members().len() as u32);
        Ok(Response::new(admin::ChangeConfigResponse { epoch, adopted, members }))
    }
}
