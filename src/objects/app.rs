//! [`App`] collects objects, and makes a `Module` of them that has its wiring and its declarations.

use std::panic::Location;
use std::sync::Arc;

use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::{TypeName, TypedValue};
use fogfun_module::{Module, RustObjectsDescription};

use crate::class::Work;
use crate::describe::declarations;
use crate::dispatch::{MethodDispatcher, RunFn, run};
use crate::egress::Egresses;
use crate::encoding::json_value;
use crate::object::Object;
use crate::outputs::DestinationKind;
use crate::questions::TaskCall;
use crate::receivers::ReceiverBinder;
use crate::served_class::ServedClass;
use crate::shape::ShapeTracer;
use crate::warnings;
use crate::wiring::{AppSettings, ModuleYamlBuilder};

/// The objects of a program. `into()` makes the `Module` that `fogfun::run` takes.
///
/// It needs no `module.yaml`. Without one, it uses the broker of the variable `BROKER`, or else that of this
/// machine. A `module.yaml` can name another broker or a listener, and add keys to what the objects declare.
#[must_use]
pub struct App {
    settings: AppSettings,
    tracer: ShapeTracer,
    objects: Vec<(ServedClass, RunFn)>,
}

impl App {
    /// Begins an application. `name` is the namespace of its ingresses, such as `home/mqtt`, so the sessions
    /// at the broker depend on it.
    #[track_caller]
    pub fn new(name: &str) -> Self {
        let caller = Location::caller();
        let place = format!("{}:{}", caller.file(), caller.line());
        let settings = AppSettings { name: name.to_owned(), place, zone: None, position: None, port: 8090 };
        Self { settings, tracer: ShapeTracer::default(), objects: Vec::new() }
    }

    /// Adds a type of object.
    pub fn with<F: Object>(mut self) -> Self {
        let served = ServedClass::new(F::class(), F::fields(), || Box::new(F::default()), &mut self.tracer);
        self.objects.push((served, run::<F>));
        self
    }

    /// Sets the time zone of `cx.now()`, schedules and windows, such as `"Europe/Berlin"`. The default is the
    /// system's.
    pub fn zone(mut self, zone: &str) -> Self {
        self.settings.zone = Some(zone.to_owned());
        self
    }

    /// Sets the position for schedules by the sun, in degrees.
    pub fn position(mut self, latitude: f64, longitude: f64) -> Self {
        self.settings.position = Some((latitude, longitude));
        self
    }

    /// Sets the port of the methods with `#[on_request]`. The default is 8090.
    pub fn port(mut self, port: u16) -> Self {
        self.settings.port = port;
        self
    }

    fn describe(&mut self) -> RustObjectsDescription {
        let all: Vec<&ServedClass> = self.objects.iter().map(|(served, _)| served).collect();
        let mut wiring = ModuleYamlBuilder::default();
        all.iter().for_each(|served| wiring.add(served));
        let function_types: Vec<TypeName> =
            all.iter().map(|served| served.class.function_type.clone()).collect();
        let egresses = all.iter().flat_map(|served| &served.class.egresses);
        let filled = egresses.filter(|egress| !egress.levels.is_empty());
        let mut warnings = warnings::left_out(&function_types);
        warnings.extend(all.iter().flat_map(|served| warnings::check_object(served, all.len() == 1)));
        RustObjectsDescription {
            wiring: wiring.text(&self.settings),
            declarations: declarations(&self.settings, &all, std::mem::take(&mut self.tracer.structs)),
            mistakes: all
                .iter()
                .flat_map(|served| served.class.mistakes.clone())
                .chain(wiring.mistakes)
                .collect(),
            warnings,
            topics: filled
                .filter_map(|egress| Some((egress.id.to_string(), egress.topic()?.to_owned())))
                .collect(),
            function_types,
        }
    }
}

impl From<App> for Module {
    fn from(mut app: App) -> Self {
        let structs = Arc::new(app.tracer.structs.clone());
        let mut module = Self::new().with_objects(app.describe());
        let egresses = app.objects.iter().flat_map(|(served, _)| served.class.egresses.clone());
        let egresses = Arc::new(Egresses(egresses.collect()));
        let mut binder = ReceiverBinder::default();
        for egress in &egresses.0 {
            if let (DestinationKind::Function(name), Some(receiver)) =
                (egress.destination.to, &egress.receiver)
            {
                module = binder.bind(module, name, egress.place, receiver.clone());
            }
        }

        for (mut served, run) in app.objects {
            for (name, work) in std::mem::take(&mut served.class.tasks) {
                module = module.operation(name, move |request: &TypedValue| run_task(&work, request));
            }
            served.structs = Arc::clone(&structs);
            let function_type = served.class.function_type.clone();
            let served = Arc::new(served);
            let egresses = Arc::clone(&egresses);
            module = module.bind(function_type, move || {
                MethodDispatcher::new(Arc::clone(&served), Arc::clone(&egresses), run)
            });
        }
        module
    }
}

fn run_task(work: &Work, request: &TypedValue) -> crate::Result<TypedValue> {
    let call: TaskCall = serde_json::from_slice(request.bytes())?;
    work.run(&json_value(JSON_TYPENAME, call.value.get().as_bytes()))
}
